// The scenarios in tests/cluster/Colo.Cluster/Scenarios/PageTests.cs prepare the cluster, and run these tests one at a time.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { act, ask, graphRises, headline, run, Served, shoot } from "../site.ts";

const { PLUGIN: plugin = "", NAME: name = "" } = process.env;
const site = new Served();
before(() => site.serve(plugin, "ui"));
after(() => site.stop());

const doctor = (): Promise<string> => run(plugin, "doctor").catch((error) => error.stdout);

async function openClaim() {
    const page = await site.open("/volumes");
    await page.getByRole("link", { name: `pvc/${name}`, exact: true }).click();
    return page;
}

test("good backup", async () => {
    const home = await site.open();
    await headline(home, "Backups need attention");
    await home.getByRole("region", { name: "Certificates" }).getByText("OK").waitFor();
    const page = await openClaim();
    await graphRises(page, "Operations per second", "write");

    assert.match(await act(page, "Back up", { "Backup target": "offsite" }), /snapshot create pvc\/.* -n default --context=/);

    await page.locator(".axis .backed").waitFor();
    await headline(home, "Everything is safe");
    await act(page, "Grow", { "New size": "300Mi" });
    await page.getByText(/300.MiB volume/).waitFor();
    await Promise.all([shoot(home, "cluster-safe"), shoot(page, "cluster-claim")]);
    await act(page, "Switch over");
});

test("restore", async () => {
    const page = await openClaim();
    const snapshot = await page.getByRole("row", { name: /Ready/ }).first().getByRole("cell").first().innerText();

    await act(page, "Restore", { Snapshot: snapshot, "New name": "restored" });
});

test("silent store", async () => {
    const page = await site.open();

    // The operator reads the target once a minute, and then waits for it twice.
    await page.getByText(/the backup target offsite cannot be read/).waitFor({ timeout: 200000 });

    assert.match(await doctor(), /cannot\s+be\s+restored\s+now/);
});

test("failed backup", async () => {
    const page = await site.open();

    await page.getByText(/in offsite fails \(Store/).waitFor();

    await headline(page, "Backups need attention");
    assert.match(await doctor(), /offsite\s+fails/);
    await shoot(page, "cluster-failed");
});

test("damaged backup", async () => {
    const page = await site.open();

    await page.getByRole("region", { name: "Backups" }).getByText("Problem").waitFor();
    await page.getByText(/cannot be read/).waitFor({ state: "detached" });

    await page
        .getByText(/in offsite is damaged/)
        .first()
        .waitFor();
    assert.match(await doctor(), /is\s+damaged/);
    await shoot(page, "cluster-damaged");
    await (await openClaim())
        .getByRole("row", { name: /damaged/i })
        .first()
        .waitFor();
});

test("tenant", async () => {
    const home = await site.open();
    await home.getByText("only default").waitFor();
    await home.getByRole("region", { name: "Certificates" }).getByText("Unchecked").waitFor();
    await shoot(home, "cluster-tenant");
    await (await site.open("/nodes")).getByText("You may not read the nodes.").waitFor();

    const page = await site.open(`/vms/default/${name}`);
    await page.getByRole("button", { name: "Open the console" }).click();
    await ask(page, "N=6; echo through $((N * 7))", "through 42");
    await graphRises(page, "Busy processors", "busy");
    await shoot(page, "cluster-vm");
    await (await site.open(`/volumes/default/${name}-data`)).getByRole("figure", { name: "Mean latency" }).waitFor();
    await act(page, "Migrate");
    await page.locator(".guest").click();
    await ask(page, "echo kept $((N * 8))", "kept 48");
    await act(page, "Stop");
    await headline(page, `${name} Stopped`);
});
