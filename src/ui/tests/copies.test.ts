import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { act, IN_SYNC, Site, volume } from "./site.ts";

const site = new Site();
before(() => site.start({ ...volume("db"), spec: { size: "32Mi", replicas: 3 } }));
after(() => site.stop());

test("a missing third copy is shown apart from a volume that cannot fail over", async () => {
    const { currentPrimary = "", currentSecondary = "" } = await site.status("status", "db");
    const third = ["node-a", "node-b", "node-c"].find((node) => node !== currentPrimary && node !== currentSecondary) ?? "";
    const details = await site.open("/volumes/default/db");
    await act(details, `Switch over to ${third}`);
    await details.getByText(`Primaryon ${third}`).waitFor();
    assert.equal(await details.locator(".copy").count(), 3);
    await details.close();
    const page = await site.open();
    await page.getByRole("heading", { name: IN_SYNC }).waitFor();

    await site.local("stop-agent", currentSecondary, "--kill");

    await page.getByRole("heading", { name: "1 volume is missing a copy" }).waitFor();
    await page
        .getByRole("listitem")
        .filter({ hasText: new RegExp(`default/db.* Copy missing.*${currentSecondary}`) })
        .waitFor();
    await site.local("stop-agent", currentPrimary, "--kill");
    await page.getByRole("heading", { name: "1 volume is not Protected" }).waitFor();
    await page.close();
});
