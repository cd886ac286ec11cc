import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdir, readdir, rename, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setInterval } from "node:timers/promises";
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

test("a backup counts only while its folder has it, and no check finds damage", async () => {
    const page = await site.open("/volumes/default/db");
    await act(page, "Back up", backups);
    await page.getByRole("link", { name: "Overview" }).click();
    await headline(page, "Everything is safe");

    await rename(`${backups.Folder}`, `${backups.Folder} away`);

    await headline(page, "Backups need attention");
    await page.getByText(/my backups does not show its last backup/).waitFor();
    await rename(`${backups.Folder} away`, `${backups.Folder}`);
    await headline(page, "Everything is safe");

    const options = ["--from", `${backups.Folder}`, "--password-file", `${backups["File with"]}`];
    await run("sh", "-c", 'find "$0" -path "*/data/*" -type f -exec shred -n 1 --exact -f {} +', `${backups.Folder}`);
    await site.local("down");
    await assert.rejects(site.local("backup", "check", ...options));
    await site.local("up");
    await page.getByText(/my backups is damaged/).waitFor();
    await site.local("backup", "repair", ...options).catch(() => "the former backup may stay damaged");
    await headline(page, "Everything is safe");
    await page.close();
});

test("a volume grows, and its backup is restored under a new name", async () => {
    await io("db", "write -P 7 0 1M");
    const page = await site.open("/volumes/default/db");

    await assert.rejects(act(page, "Grow", { "New size": "16Mi" }), /cannot shrink/);
    await page.keyboard.press("Escape");
    await assert.rejects(act(page, "Grow", { "New size": "15Ti" }), /grows as soon as it can/);
    await page.keyboard.press("Escape");
    assert.match(await act(page, "Grow", { "New size": "64Mi" }), /^coloctl local grow db --size=64Mi /);
    assert.match(await act(page, "Back up", backups), /--to='[^']*my backups' /);
    await assert.rejects(act(page, "Restore", { ...backups, "New name": "--help" }), /does not begin with/);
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
    await assert.rejects(act(page, "Grow", { "New size": "15Ti" }), /grows as soon as it can/);
    await page.keyboard.press("Escape");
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

test("a cloud image boots with its key, and the dialog shows the progress", async () => {
    const image = join(site.folder, "cloud.qcow2");
    const key = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIGmUbZ1iSRo8kVUyiVyDmsCuJ2KZ9kk2B0sBSJbAc7Xq me@home";
    await run("qemu-img", "create", "-f", "qcow2", image, "32M");
    const page = await site.open("/vms");
    const progress = page.locator("pre[aria-live=off]", { hasText: /\w/ }).waitFor();

    await act(page, "Start a cloud image", {
        Name: "cloud",
        "Cloud image": image,
        SSH: key,
        "Size of": "64Mi",
        Memory: "128Mi",
        Network: "none",
    });

    await progress;
    const { spec } = JSON.parse(await site.local("vm", "status", "cloud", "-o", "json"));
    assert.deepEqual([spec.cloudInit.sshKeys, spec.disks[0].size, spec.running], [[key], "64Mi", true]);
    await page.close();
});

test("an uploaded OVA becomes a VM", async () => {
    await run("qemu-img", "create", "-f", "vmdk", "-o", "subformat=streamOptimized", join(site.folder, "erp.vmdk"), "8M");
    await writeFile(
        join(site.folder, "erp.ovf"),
        `<Envelope xmlns="http://schemas.dmtf.org/ovf/envelope/1" xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">
        <References><File ovf:id="f" ovf:href="erp.vmdk"/></References>
        <DiskSection><Disk ovf:diskId="d" ovf:fileRef="f" ovf:capacity="8388608"/></DiskSection>
        <VirtualSystem ovf:id="erp"><VirtualHardwareSection>
        <Item><ResourceType>3</ResourceType><VirtualQuantity>3</VirtualQuantity></Item>
        <Item><ResourceType>17</ResourceType><HostResource>ovf:/disk/d</HostResource></Item>
        </VirtualHardwareSection></VirtualSystem></Envelope>`,
    );
    await run("tar", "-C", site.folder, "-cf", join(site.folder, "erp.ova"), "erp.ovf", "erp.vmdk");
    const page = await site.open("/vms");

    await act(page, "Import a VM", { Name: "erp", OVA: join(site.folder, "erp.ova") });

    assert.equal(JSON.parse(await site.local("vm", "status", "erp", "-o", "json")).spec.cpu.cores, 3);
    await page.close();
});

test("the death of the command removes its upload", async () => {
    const { origin, hash } = new URL(site.address);
    const headers = { Authorization: `Bearer ${hash.split("=")[1]}` };
    const { actions } = await (await fetch(`${origin}/api/overview`, { headers })).json();
    const query = new URLSearchParams({ id: actions.at(-1).command, NAME: "half", FILE: "half.iso" });
    const uploads = async (): Promise<number> => (await readdir(site.folder)).filter((name) => name.startsWith("colo-upload-")).length;
    const until = async (count: number): Promise<void> => {
        for await (const _ of setInterval(50, undefined, { signal: AbortSignal.timeout(90000) })) if ((await uploads()) === count) return;
    };
    const upload = request(`${origin}/api/run?${query}`, { method: "POST", headers: { ...headers, "Content-Length": 1000 } });
    const cut = once(upload, "error");
    upload.write("half");
    await until(1);

    site.server?.kill("SIGKILL");

    await Promise.all([cut, until(0)]);
});
