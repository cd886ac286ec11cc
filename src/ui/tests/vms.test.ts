import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { act, ask, Site } from "./site.ts";

const site = new Site();
before(() => site.startVm());
after(() => site.stop());

test("the console takes keys, keeps the guest's markup as text, and follows a migration", async () => {
    const page = await site.open("/vms/default/erp");
    const rows = page.locator(".xterm-rows");
    await page.getByRole("button", { name: "Open the console" }).click();
    await ask(page, "N=6; echo \\<img class=injected\\>$((N * 7))", "<img class=injected>42");
    assert.equal(await page.locator(".injected").count(), 0);

    const { currentPrimary: before } = await site.status("status", "boot");
    assert.match(await act(page, "Migrate"), /^coloctl local vm migrate erp /);
    assert.notEqual((await site.status("status", "boot")).currentPrimary, before);
    await page.locator(".guest").click();
    await ask(page, "echo kept $((N * 8))", "kept 48");

    await page.keyboard.press("Control+]");
    await rows.waitFor({ state: "detached" });
    await page.close();
});

test("a console that is refused at first connects by itself", async () => {
    let attempts = 0;
    const page = await site.open("/vms/default/erp", (page) =>
        page.routeWebSocket(/api\/console/, (socket) => (attempts++ ? void socket.connectToServer() : socket.close())),
    );

    await page.getByRole("button", { name: "Open the console" }).click();

    await page.locator(".xterm-rows").getByText("#").first().waitFor();
    assert.equal(attempts, 2);
    await page.close();
});

test("the screen shows the guest's pixels", async () => {
    const page = await site.open("/vms/default/erp");

    await page.getByRole("button", { name: "Open the screen" }).click();

    const canvas = await page.locator(".guest canvas").elementHandle();
    await page.waitForFunction((element) => {
        const canvas = element as HTMLCanvasElement;
        const image = canvas.width > 0 ? canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height) : undefined;
        return image?.data.some((value, index) => index % 4 < 3 && value > 0);
    }, canvas);
    await page.close();
});

test("a VM stops and starts", async () => {
    const page = await site.open("/vms/default/erp");

    await act(page, "Stop");
    await page.getByRole("heading", { name: "erp Stopped" }).waitFor();
    await act(page, "Start");

    await page.getByRole("heading", { name: "erp Protected" }).waitFor();
});
