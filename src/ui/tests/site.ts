import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { existsSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { type Browser, chromium, type Page } from "playwright-core";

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

/** Two real agents, `coloctl local ui`, and Chromium. */
export class Site {
    folder = "";
    address = "";
    server?: ChildProcess;
    private browser?: Browser;

    async start(...volumes: object[]): Promise<void> {
        this.folder = await mkdtemp(join(tmpdir(), "colo-ui-"));
        await this.apply(["up"], ...volumes);
        const server = spawn(coloctl, ["local", "ui", "--dir", this.state], { stdio: ["ignore", "pipe", "inherit"] });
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
        await this.local("down", "--delete-data");
        await rm(this.folder, { recursive: true });
    }

    local(...args: string[]): Promise<string> {
        return run(coloctl, "local", ...args, "--dir", this.state);
    }

    async status(...args: string[]): Promise<Record<string, string> & { endpoint: { uri: string } }> {
        return JSON.parse(await this.local(...args, "-o", "json")).status;
    }

    async apply(command: string[], ...items: object[]): Promise<void> {
        const file = join(this.folder, "manifest.json");
        await writeFile(file, JSON.stringify({ apiVersion: "v1", kind: "List", items }));
        await this.local(...command, "-f", file, "--timeout", `${LIMIT_MILLISECONDS}ms`);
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

    private get state(): string {
        return join(this.folder, "state");
    }
}

/** Confirms an action, and returns the command that the dialog has shown. */
export async function act(page: Page, label: string): Promise<string> {
    await page.getByRole("button", { name: label, exact: true }).click();
    const dialog = page.getByRole("dialog");
    const command = await dialog.locator("code").innerText();
    await dialog.getByRole("button", { name: "Run", exact: true }).click();
    if ((await dialog.locator(".badge").innerText()) !== "Done") throw new Error(await dialog.innerText());
    await dialog.getByRole("button", { name: "Close" }).click();
    return command;
}
