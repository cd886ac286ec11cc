import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { type Browser, chromium, type Page } from "playwright-core";
import type { Overview } from "../model.ts";

export const repository = fileURLToPath(new URL("../../..", import.meta.url));

const coloctl = join(repository, `src/Colo.Cli/bin/${process.env.CONFIGURATION ?? "Release"}/net11.0/coloctl`);

/** It only ends a test that hangs. */
const LIMIT_MILLISECONDS = 90000;

export async function run(program: string, ...args: string[]): Promise<string> {
    return (await promisify(execFile)(program, args)).stdout.trim();
}

export const volume = (name: string, size = "32Mi"): object => ({
    apiVersion: "colo.dev/v1alpha1",
    kind: "ReplicatedVolume",
    metadata: { name },
    spec: { size },
});

/** The headline if only the backups are missing. */
export const IN_SYNC = "Backups need attention";

export const headline = (page: Page, name: string | RegExp) => page.getByRole("heading", { name }).waitFor();

/** Changes the real answer before the page gets it. */
export const changing = (change: (overview: Overview) => void) => (page: Page) =>
    page.route("**/api/overview*", async (route) => {
        const response = await route.fetch();
        if (!response.ok()) return route.fulfill({ response });
        const json = await response.json();
        change(json);
        await route.fulfill({ json });
    });

/** A command that serves the page, and Chromium. */
export class Served {
    address = "";
    server?: ChildProcess;
    private browser?: Browser;

    async serve(program: string, ...args: string[]): Promise<void> {
        const server = spawn(program, args, { stdio: ["ignore", "pipe", "inherit"] });
        this.server = server;
        [this.address] = await once(createInterface(server.stdout), "line", { signal: AbortSignal.timeout(LIMIT_MILLISECONDS) });
        this.browser = await chromium.launch({
            executablePath: process.env.PATH?.split(":")
                .map((folder) => join(folder, "chromium"))
                .find(existsSync),
            args: ["--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
        });
    }

    async stop(): Promise<void> {
        await this.browser?.close();
        this.server?.kill();
    }

    /** Each page has a browser profile of its own. */
    async open(route = "/", prepare?: (page: Page) => unknown): Promise<Page> {
        const page = await (this.browser as Browser).newPage();
        page.setDefaultTimeout(LIMIT_MILLISECONDS);
        await prepare?.(page);
        await page.goto(this.address);
        await page.goto(`${new URL(this.address).origin}/#${route}`);
        return page;
    }
}

/** Two real agents and `coloctl local ui`. */
export class Site extends Served {
    folder = "";

    async start(...volumes: object[]): Promise<void> {
        this.folder = await mkdtemp(join(tmpdir(), "colo-ui-"));
        await this.apply(["up"], ...volumes);
        await this.serve("env", `TMPDIR=${this.folder}`, coloctl, "local", "ui", "--dir", this.state);
    }

    async stop(): Promise<void> {
        await super.stop();
        await this.local("down", "--delete-data");
        await rm(this.folder, { recursive: true });
    }

    local(...args: string[]): Promise<string> {
        return run(coloctl, "local", ...args, "--dir", this.state);
    }

    /** Runs a command as a user would paste it. */
    paste(command: string): Promise<string> {
        return run("sh", "-c", `PATH=${dirname(coloctl)}:$PATH; ${command}`);
    }

    /** A Linux guest in the VM erp. */
    async startVm(): Promise<void> {
        process.env.COLO_QEMU = await run(join(repository, "eng/qemu.sh"));
        await this.start(volume("boot"), volume("data"));
        await run(join(repository, "eng/vm-guest/make.sh"), this.folder);
        for (const disk of ["boot", "data"]) {
            const { endpoint } = await this.status("status", disk);
            await run("qemu-img", "convert", "-n", "-f", "raw", "-O", "raw", join(this.folder, `${disk}.img`), endpoint.uri);
        }
        await this.apply(["vm", "up"], {
            apiVersion: "colo.dev/v1alpha1",
            kind: "ProtectedVirtualMachine",
            metadata: { name: "erp" },
            spec: { memory: "128Mi", hardwareVersion: 2, disks: ["boot", "data"].map((name) => ({ name, volume: name })) },
        });
    }

    async status(...args: string[]): Promise<Record<string, string> & { endpoint: { uri: string } }> {
        return JSON.parse(await this.local(...args, "-o", "json")).status;
    }

    async apply(command: string[], ...items: object[]): Promise<void> {
        const file = join(this.folder, "manifest.json");
        await writeFile(file, JSON.stringify({ apiVersion: "v1", kind: "List", items }));
        await this.local(...command, "-f", file, "--timeout", `${LIMIT_MILLISECONDS}ms`);
    }

    get state(): string {
        return join(this.folder, "state");
    }
}

/** Types a command into the console until it prints the answer, because the guest ignores keys until it has booted. */
export async function ask(page: Page, command: string, answer: string): Promise<void> {
    const rows = page.locator(".xterm-rows");
    // Keys before the connection are lost, which would leave half a command.
    await rows.getByText("#").first().waitFor();
    for (let tries = 0; tries < 30; tries++) {
        await page.keyboard.press("Control+u");
        await page.keyboard.type(`\n${command}\n`);
        const seen = rows.getByText(answer).first().waitFor({ timeout: 2000 });
        if (await seen.then(() => true).catch(() => false)) return;
    }
    throw new Error(`the guest does not print ${answer}: ${await rows.innerText()}`);
}

/** Confirms an action, and returns the command that the dialog has shown. */
export async function act(page: Page, label: string, values: Record<string, string> = {}): Promise<string> {
    await page.getByRole("button", { name: label, exact: true }).click();
    const dialog = page.getByRole("dialog");
    for (const [field, value] of Object.entries(values)) {
        const input = dialog.locator("label", { hasText: field }).locator("input");
        await ((await input.getAttribute("type")) === "file" ? input.setInputFiles(value) : input.fill(value));
    }
    const command = await dialog.locator("code").innerText();
    await dialog.getByRole("button", { name: "Run", exact: true }).click();
    if ((await dialog.locator(".badge").innerText()) !== "Done") throw new Error(await dialog.innerText());
    await dialog.getByRole("button", { name: "Close" }).click();
    return command;
}

/** Waits until a graph's present value of this line is above zero. */
export const graphRises = (page: Page, title: string, line: string) =>
    page
        .getByRole("figure", { name: title })
        .getByText(new RegExp(`^${line} [0.]*[1-9]`))
        .waitFor();

/** Saves the page in both themes, if COLO_SCREENSHOTS names a folder. */
export async function shoot(page: Page, name: string): Promise<void> {
    for (const colorScheme of process.env.COLO_SCREENSHOTS ? (["dark", "light"] as const) : []) {
        await page.emulateMedia({ colorScheme });
        await page.screenshot({ path: `${process.env.COLO_SCREENSHOTS}/${name}-${colorScheme}.png`, fullPage: true });
    }
}
