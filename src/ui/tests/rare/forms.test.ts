import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { act, headline, repository, run, Site, volume } from "../site.ts";

const site = new Site();
const backups: Record<string, string> = {};
before(async () => {
    process.env.COLO_QEMU = await run(join(repository, "eng/qemu.sh"));
    await site.start(volume("db"));
    const [folder, password] = [join(site.folder, "my backups"), join(site.folder, "password")];
    await Promise.all([mkdir(folder), writeFile(password, "secret")]);
    Object.assign(backups, { Folder: folder, "File with": password });
});
after(() => site.stop());

async function io(name: string, command: string): Promise<void> {
    await run("qemu-io", "-f", "raw", "-c", command, (await site.status("status", name)).endpoint.uri);
}

test("a volume grows, and its backup is restored under a new name", async () => {
    await io("db", "write -P 7 0 1M");
    const page = await site.open("/volumes/default/db");

    await assert.rejects(act(page, "Grow", { "New size": "16Mi" }), /cannot shrink/);
    await page.keyboard.press("Escape");
    assert.match(await act(page, "Grow", { "New size": "64Mi" }), /^coloctl local grow db --size=64Mi /);
    assert.match(await act(page, "Back up", backups), /--to='[^']*my backups' /);
    await assert.rejects(act(page, "Restore", { ...backups, "New name": "--help" }), /begins with neither/);
    await page.keyboard.press("Escape");
    await act(page, "Restore", { ...backups, "New name": "copy" });

    assert.equal((await site.status("status", "copy")).size, "64Mi");
    await io("copy", "read -P 7 0 1M");
    await page.close();
});

test("an uploaded disk becomes a VM, which grows and is restored under a new name", async () => {
    const image = join(site.folder, "cloud image.qcow2");
    await run("qemu-img", "create", "-f", "qcow2", image, "32M");
    await run("qemu-io", "-c", "write -P 9 1M 1M", image);
    const page = await site.open("/vms");

    const command = await act(page, "Import a VM", { Name: "web", OVA: image, Network: "none" });

    assert.match(command, /^coloctl local vm import 'cloud image.qcow2' --name=web --network=none /);
    await page.getByRole("link", { name: "web" }).click();
    await act(page, "Back up", backups);
    await act(page, "Restore", { ...backups, "New name": "twin" });
    await page.getByRole("link", { name: /^web-/ }).first().click();
    const disk = page.url().split("/").at(-1) ?? "";
    await act(page, "Grow", { "New size": "1Gi" });
    assert.match(await site.local("vm", "status", "web", "-o", "json"), /"size": "1Gi"/);
    await io(disk.replace("web", "twin"), "read -P 9 1M 1M");
    await page.close();
});

test("a VM is installed from an uploaded ISO, and gets another CD", async () => {
    const iso = join(site.folder, "installer.iso");
    await writeFile(iso, Buffer.concat([Buffer.alloc(32768), Buffer.from("\x01CD001\x01"), Buffer.alloc(2 ** 20 - 32775)]));
    const page = await site.open("/vms");

    await act(page, "Install from an ISO", { Name: "fresh", "ISO image": iso, "Size of": "32Mi", Memory: "128Mi", Network: "none" });
    await act(page, "Upload a CD", { Name: "drivers", "ISO image": iso });
    await page.getByRole("link", { name: "fresh" }).click();
    await headline(page, /^fresh/);
    await act(page, await page.getByRole("button", { name: /^Insert a CD/ }).innerText(), { Volume: "drivers" });

    assert.match(await site.local("vm", "status", "fresh"), /shared volume drivers/);
    await act(page, await page.getByRole("button", { name: /^Eject/ }).innerText());
    await page.getByText("is not available: the drive is empty").waitFor();
    await page.close();
});
