import assert from "node:assert/strict";
import { mkdir, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { changing, headline, IN_SYNC, Site, volume } from "../site.ts";

const site = new Site();
const patient = { size: "32Mi", failover: { heartbeatTimeout: "60s" }, snapshots: { maxCount: 1 } };
before(() => site.start({ ...volume("db"), spec: patient }));
after(() => site.stop());

const SAFE = "Everything is safe";

test("only a backup makes everything safe, and it is on the time line", async () => {
    const page = await site.open();
    await headline(page, IN_SYNC);
    const advice = await page.getByRole("region", { name: "Backups" }).locator("code").innerText();
    const [folder, password] = [join(site.folder, "backups"), join(site.folder, "password")];
    await Promise.all([mkdir(folder), writeFile(password, "secret")]);

    await site.paste(advice.replace("VOLUME", "db").replace("FOLDER", folder).replace("FILE", password));

    await headline(page, SAFE);
    await page.getByRole("link", { name: "db", exact: true }).first().click();
    await page.locator(".axis .backed").waitFor();
    await page.getByRole("cell", { name: folder }).waitFor();
    await page.close();
});

test("a failing backup, a broken schedule and an unchecked part are on the first screen", async () => {
    for (const [check, result, title] of [
        ["backups", "Warning", "Backups need attention"],
        ["schedules", "Problem", "Schedules need attention"],
        ["certificates", "NotChecked", "No problem was found, but some checks did not run"],
    ] as const) {
        const page = await site.open(
            "/",
            changing(({ findings }) => findings.push({ check, result, message: "The cause." })),
        );
        await headline(page, title);
        await page.getByText("The cause.").waitFor();
        await page.close();
    }
});

test("a double-click on Run keeps the failure in view", async () => {
    const page = await site.open("/volumes/default/db");
    await page.getByRole("button", { name: "Take a snapshot" }).click();

    await page.getByRole("button", { name: "Run", exact: true }).dblclick({ delay: 50 });

    await page.getByRole("dialog").getByText("Failed", { exact: true }).waitFor();
    await page.close();
});

test("a volume whose primary is silent is down before its timeout, and the offered command replaces the frozen agent", async () => {
    const { currentPrimary: node = "" } = await site.status("status", "db");
    const pid = Number(new RegExp(`${node}: pid (\\d+)`).exec(await site.local("agents"))?.[1]);
    const page = await site.open();

    process.kill(pid, "SIGSTOP");

    await headline(page, "1 volume is down");
    const details = await site.open("/volumes/default/db");
    await details.getByText("“Take a snapshot” is not available: the volume is not served.").waitFor();
    await details.close();
    const offline = page.getByRole("listitem").filter({ hasText: `${node} Offline` });
    assert.match(await site.paste(await offline.locator("code").innerText()), /so it is replaced/);
    await headline(page, SAFE);
    await page.close();
});

test("a forecast does not outlast the agents", async () => {
    const page = await site.open("/nodes/node-a");
    await headline(page, "No volume would stop");
    await page.route("**/api/loss*", () => {});

    await Promise.all(["node-a", "node-b"].map((node) => site.local("stop-agent", node, "--kill")));

    await page.getByRole("heading", { name: "No volume would stop" }).waitFor({ state: "detached" });
    await page.getByRole("link", { name: "Overview" }).click();
    await headline(page, "1 volume is down");
    await site.local("up");
    await headline(page, SAFE);
    await page.close();
});

for (const signal of ["SIGSTOP", "SIGKILL"] as const) {
    test(`after ${signal} of the control loop, the page claims nothing, and the command that it quotes helps`, async () => {
        const page = await site.open();
        await headline(page, SAFE);

        process.kill(Number.parseInt(await readFile(join(site.state, "control.pid"), "utf8"), 10), signal);

        const cause = page.getByRole("alert").filter({ hasText: "control loop" });
        await cause.waitFor();
        assert.equal(await page.getByRole("main").innerText(), "The present state is unknown");
        await site.paste(await cause.locator("code").innerText());
        await headline(page, SAFE);
        await page.close();
    });
}

test("the list keeps its filter and its place, and a phone shows each phase as words", async () => {
    const multiply = changing((overview) => {
        const [model] = overview.volumes;
        assert.ok(model);
        const names = Array.from({ length: 300 }, (_, n) => `pvc/the-data-of-a-database-with-a-long-name-${n}`);
        overview.volumes = names.map((name) => ({ ...model, id: `default/${name}`, name, phase: "FailingOver" }));
    });
    const page = await site.open("/volumes", multiply);
    await page.setViewportSize({ width: 375, height: 700 });
    await page.getByRole("searchbox").fill("name-1");
    const badge = await page.getByText("Failing over").first().boundingBox();
    assert.ok(badge && badge.x + badge.width <= 375);
    await page.getByRole("button", { name: /Show more/ }).click();
    const link = page.getByRole("link", { name: /name-199$/ });
    await link.scrollIntoViewIfNeeded();
    const place = await page.evaluate("scrollY");

    await link.click();
    await headline(page, /name-199/);
    await page.goBack();

    assert.equal(await page.getByRole("searchbox").inputValue(), "name-1");
    assert.equal(await page.evaluate("scrollY"), place);
    await page.close();
});

test("a failed import shows its URL without the query", async () => {
    const source = { url: "http://127.0.0.1:1/images/debian.qcow2?signature=secret", checksum: `sha256:${"0".repeat(64)}` };
    await assert.rejects(site.apply(["up"], { ...volume("image"), spec: { size: "32Mi", source } }), /cannot be filled/);

    const page = await site.open("/volumes/default/image");

    await page.getByText("(source: http://127.0.0.1:1/images/debian.qcow2)").waitFor();
    await page.close();
});
