import assert from "node:assert/strict";
import { type OutgoingHttpHeaders, request } from "node:http";
import { after, before, test } from "node:test";
import { IN_SYNC, run, Site, volume } from "./site.ts";

const site = new Site();
before(() => site.start(volume("db")));
after(() => site.stop());

const token = () => new URL(site.address).hash.replace("#token=", "");
const own = () => ({ authorization: `Bearer ${token()}` });
const UPGRADE = {
    connection: "Upgrade",
    upgrade: "websocket",
    "sec-websocket-version": "13",
    "sec-websocket-key": btoa("0123456789abcdef"),
};

function statusOf(path: string, headers: OutgoingHttpHeaders, method = "GET"): Promise<number | undefined> {
    const { hostname, port } = new URL(site.address);
    return new Promise((resolve, reject) => {
        request({ hostname, port, path, headers, method, agent: false }, (response) => resolve(response.resume().statusCode))
            .on("upgrade", (response, socket) => resolve(socket.destroy() && response.statusCode))
            .on("error", reject)
            .end();
    });
}

test("it listens only on loopback", async () => {
    const { port } = new URL(site.address);
    assert.match(await run("ss", "-Hltn", `sport = :${port}`), /^LISTEN +\d+ +\d+ +127\.0\.0\.1:\d+ +\S+$/);
});

test("a call needs the token", async () => {
    assert.equal(await statusOf("/api/overview", own()), 200);
    assert.equal(await statusOf("/api/overview", {}), 401);
    assert.equal(await statusOf("/api/overview", { authorization: `Bearer ${"0".repeat(token().length)}` }), 401);
    assert.equal(await statusOf(`/api/console?token=${token()}`, UPGRADE), 101);
    assert.equal(await statusOf("/api/console", UPGRADE), 401);
});

test("another Host or Origin is refused, also with the token", async () => {
    const { port } = new URL(site.address);
    assert.equal(await statusOf("/api/overview", { ...own(), host: `site.example:${port}` }), 404);
    assert.equal(await statusOf("/api/overview", { ...own(), origin: "http://127.0.0.1:1" }), 403);
    assert.equal(await statusOf(`/api/console?token=${token()}`, { ...UPGRADE, origin: "http://site.example" }), 403);
});

test("a command that the page does not offer is refused", async () => {
    const id = encodeURIComponent(`coloctl local down --dir=${site.folder}/state`);
    assert.equal(await statusOf(`/api/run?id=${id}`, { ...own(), "content-length": 0 }, "POST"), 400);
    assert.equal((await site.status("status", "db")).phase, "Protected");
});

test("the token leaves the address bar", async () => {
    const page = await site.open();
    await page.goto(site.address);
    await page.waitForURL((url) => url.hash === "#/");
    await page.getByRole("heading", { name: IN_SYNC }).waitFor();
});
