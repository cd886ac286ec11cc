import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import type { Page } from "playwright-core";
import { act, ask, changing, graphRises, headline, Site } from "../site.ts";

const site = new Site();
before(() => site.startVm());
after(() => site.stop());

async function open(channel: string, prepare?: (page: Page) => unknown): Promise<Page> {
    const page = await site.open("/vms/default/erp", prepare);
    await page.getByRole("button", { name: `Open the ${channel}` }).click();
    return page;
}

/** Collects the bytes that the page sends to the guest. */
const recording = (sent: Buffer[]) => (page: Page) =>
    page.on("websocket", (socket) => socket.on("framesent", ({ payload }) => sent.push(Buffer.from(payload))));

test("the graphs show a guest's processor, and the writes to its disk", async () => {
    const page = await site.open("/vms/default/erp");
    await page.getByRole("button", { name: "Open the console" }).click();
    await ask(page, "echo ready $((6 * 7))", "ready 42");

    await page.keyboard.type("while [ ! -e /done ]; do date >/data/load; sync; done &\n");

    await graphRises(page, "Busy processors", "busy");
    await graphRises(page, "Operations per second", "write");
    const disk = await site.open("/volumes/default/data");
    await graphRises(disk, "Mean latency", "flush");
    await ask(page, "touch /done; wait; echo ended $((6 * 7))", "ended 42");
    await Promise.all([page.close(), disk.close()]);
});

test("a second tab types nothing, and only it follows a migration", async () => {
    let sockets = 0;
    const first = await open("console", (page) => page.on("websocket", () => sockets++));
    await ask(first, "printf '\\033[6nasked %s\\n' $((2 * 21)); read -t 1 -r answer", "asked 42");
    const sent: Buffer[] = [];

    const second = await open("console", recording(sent));

    await second.locator(".xterm-rows").getByText("asked 42").first().waitFor();
    await first.getByText("another tab has opened this console").waitFor();
    const before = sockets;
    await second.keyboard.type("#");
    assert.equal(Buffer.concat(sent).toString(), "#");
    await act(second, "Migrate");
    await second.locator(".guest").click();
    await ask(second, "echo moved $((6 * 8))", "moved 48");
    await first.getByText("Last migration").waitFor();
    assert.equal(sockets, before);
    await Promise.all([first.close(), second.close()]);
});

test("the prompt is visible in a narrow window and in a wide one", async () => {
    const page = await open("console");
    for (const width of [375, 1280]) {
        await page.setViewportSize({ width, height: 720 });
        await ask(page, `seq 100; echo end $((${width} + 1))`, `end ${width + 1}`);
        await page.locator(".session").scrollIntoViewIfNeeded();
        const box = await page.locator(".xterm-screen").boundingBox();
        assert.ok(box && box.x + box.width <= width && box.width > 0.8 * width && box.y + box.height <= 720, JSON.stringify(box));
    }
    await page.close();
});

test("the screen sends a chord, types pasted text, and fills the display", async () => {
    const sent: Buffer[] = [];
    const page = await open("screen", recording(sent));
    await page.locator(".guest canvas:focus").waitFor();
    const paste = (text: string) =>
        page.getByRole("textbox", { name: "Paste" }).evaluate((field, text) => {
            const clipboardData = new DataTransfer();
            clipboardData.setData("text", text);
            field.dispatchEvent(new ClipboardEvent("paste", { clipboardData }));
        }, text);

    await paste("ä");
    await page.getByText("a US keyboard has no “ä”").waitFor();
    await page.getByRole("button", { name: "Ctrl-Alt-F2" }).click();
    await paste("a!");
    await page.getByText("It was typed").waitFor();

    const pressed = sent.filter((message) => message.length === 8 && message[0] === 4 && message[1] === 1);
    assert.deepEqual(
        pressed.map((message) => message.readUInt32BE(4)),
        [0xffe3, 0xffe9, 0xffbf, 0x61, 0xffe1, 0x21],
    );
    await page.getByRole("button", { name: "Full screen" }).click();
    await page.locator(".session:fullscreen").waitFor();
    await page.close();
});

test("a migration shows its progress", async () => {
    const migration = { node: "node-b", ratio: 0.25, progress: "96Mi left" };
    const page = await site.open(
        "/vms/default/erp",
        changing(({ vms }) => Object.assign(vms[0] ?? {}, { migration })),
    );

    await page.getByRole("progressbar", { name: "Migration to node-b: 96Mi left" }).waitFor();
    await page.close();
});

test("after its node's death, a VM shows its failover and Events, and the console keeps its text", async () => {
    const { currentPrimary: dead = "", currentSecondary: other = "" } = await site.status("status", "boot");
    const page = await open("console");
    await page.setViewportSize({ width: 1280, height: 4000 });
    await ask(page, "clear; echo before $((7 * 7))", "before 49");

    await site.local("vm", "kill-node", dead);

    const rows = page.locator(".xterm-rows");
    await rows.getByText(`The VM is now on ${other}.`).waitFor();
    await rows.getByText("before 49").first().waitFor();
    await headline(page, "erp Not protected");
    await page
        .getByRole("definition")
        .filter({ hasText: `booted on ${other}` })
        .waitFor();
    await page
        .getByRole("row", { name: /Primary lost/ })
        .first()
        .waitFor();
    await page.close();
});
