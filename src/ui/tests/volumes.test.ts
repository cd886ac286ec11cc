import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { act, changing, headline, IN_SYNC, Site, volume } from "./site.ts";

const site = new Site();
before(() => site.start(volume("db"), volume("logs")));
after(() => site.stop());

test("the forecast for a node comes true when it is killed, and the first screen's command repairs it", async () => {
    const { currentPrimary: node = "", currentSecondary: other = "" } = await site.status("status", "db");
    const forecast = await site.open(`/nodes/${node}`);
    assert.match(await forecast.getByRole("row", { name: /^db / }).innerText(), new RegExp(`Fails over\\s+${other}`));
    await forecast.close();
    const page = await site.open();
    await headline(page, IN_SYNC);

    await site.local("stop-agent", node, "--kill");

    await headline(page, "2 volumes are not Protected");
    await site.local("wait", "db", "--serving", "--primary", other);
    await page
        .getByRole("listitem")
        .filter({ hasText: /default\/db.* Degraded/ })
        .waitFor();
    const next = await page
        .getByRole("listitem")
        .filter({ hasText: `${node} Offline` })
        .locator("code")
        .innerText();
    await site.local(...next.split(" ").slice(2, -1));
    await headline(page, IN_SYNC);
    await page.close();
});

test("a snapshot and a switchover run the commands that they show", async () => {
    const { currentSecondary: target } = await site.status("status", "logs");
    const page = await site.open("/volumes/default/logs");

    assert.match(await act(page, "Take a snapshot"), /^coloctl local snapshot create logs --dir=/);
    assert.match(await act(page, "Switch over"), new RegExp(`^coloctl local switchover logs --to=${target} `));

    await page.getByRole("row", { name: /^logs-.* Ready/ }).waitFor();
    await page.getByText(`Primaryon ${target}`).waitFor();
    assert.equal((await site.status("status", "logs")).currentPrimary, target);
    await page.close();
});

test("the keyboard alone opens a volume and cancels an action", async () => {
    const page = await site.open();
    await headline(page, IN_SYNC);
    for (const text of ["Volumes", "db", "Take a snapshot"]) {
        await page.getByText(text, { exact: true }).first().waitFor();
        for (let presses = 0; (await page.evaluate("document.activeElement.textContent")) !== text; presses++) {
            assert.ok(presses < 20, `Tab does not reach ${text}`);
            await page.keyboard.press("Tab");
        }
        await page.keyboard.press("Enter");
    }

    await page.getByRole("dialog").waitFor();
    await page.keyboard.press("Escape");
    await page.getByRole("dialog").waitFor({ state: "detached" });
    assert.doesNotMatch(await site.local("snapshot", "list"), /^db-/m);
    await page.close();
});

test("one faulted volume among 2,000 is on the first screen and first in the list", async () => {
    const multiply = changing((overview) => {
        const [model] = overview.volumes;
        assert.ok(model);
        overview.volumes = Array.from({ length: 2000 }, (_, n) => ({
            ...model,
            id: `default/v${n}`,
            name: `v${n}`,
            phase: n === 1777 ? "Faulted" : "Protected",
            severity: n === 1777 ? "Bad" : "Good",
        }));
    });
    const page = await site.open("/", multiply);
    await headline(page, "1 volume is down");
    await page.getByRole("link", { name: "default/v1777" }).waitFor();

    await page.getByRole("link", { name: "Volumes", exact: true }).click();
    assert.match(await page.getByRole("row").nth(1).innerText(), /^v1777\s/);
    await page.getByRole("searchbox").fill("v1999");
    await headline(page, /^1 volume$/);
    await page.close();
});

test("markup in a name or message stays text, and the page asks no other host", async () => {
    const markup = "<img src=x class=injected>";
    const origins = new Set<string>();
    const page = await site.open("/", (page) => {
        page.on("request", (request) => origins.add(new URL(request.url()).origin));
        return changing(({ volumes }) =>
            Object.assign(volumes[0] ?? {}, { name: markup, phase: "Faulted", severity: "Bad", message: `\`${markup}\`` }),
        )(page);
    });

    await page.getByRole("link", { name: `default/${markup}` }).click();

    await page.locator("code", { hasText: markup }).waitFor();
    assert.equal(await page.locator(".injected").count(), 0);
    assert.deepEqual([...origins], [new URL(site.address).origin]);
    await page.close();
});

test("a Protected volume whose reads fail is not called safe", async () => {
    const damage = "reads of damaged blocks fail";
    const page = await site.open(
        "/",
        changing((overview) => Object.assign(overview.volumes[0] ?? {}, { damage, severity: "Bad" })),
    );

    await headline(page, "1 volume is damaged");
    await page.getByRole("listitem").filter({ hasText: damage }).waitFor();
    await page.close();
});

test("without its command, the page says that it is old, and claims nothing", async () => {
    const page = await site.open();
    await headline(page, IN_SYNC);

    site.server?.kill();

    await page.getByText(/Last updated \d+ s ago/).waitFor();
    await headline(page, "The present state is unknown");
});
