import assert from "node:assert/strict";
import { test } from "node:test";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { ClientTable } from "../../../src/server/service/index.ts";
import { usageOf } from "../../support/client-usage.ts";
import { expectAccessible, MARKUP, visit } from "./rig.ts";

export function clientTests(): void {
  test("a person finds a client, and sets, changes and deletes its quota", async (t) => {
    await using server = await startTestServer();
    t.mock.method(ClientTable.prototype, "list", () => [usageOf(MARKUP, 2_048, ["orders"])]);
    await using visitor = await visit(`${server.httpUrl}/console/clients`);
    const { page } = visitor;
    const button = (name: string) => page.getByRole("button", { name, exact: true });
    await button(`Set a quota for ${MARKUP}`).click();
    await page.getByLabel("Produce per second").fill("10 M");
    await button("Save quota").click();
    await page.getByText("is ambiguous").waitFor();
    await expectAccessible(page);
    await page.getByLabel("Produce per second").fill("10 MiB");
    await button("Save quota").click();
    await page.getByRole("table", { name: "Clients" }).getByText("quota 10 MiB/s").waitFor();
    await expectAccessible(page);

    await button("Edit").click();
    await page.getByLabel("Consume per second").fill("1000");
    await button("Save quota").click();
    await page.getByRole("dialog").waitFor({ state: "hidden" });
    assert.deepEqual(await server.client().quotas(), [
      {
        user: "anonymous",
        clientId: MARKUP,
        producerByteRate: 10 * 2 ** 20,
        consumerByteRate: 1_000,
      },
    ]);
    await button("Delete the quota").click();
    await button("Delete quota").click();
    await page.getByText("No quotas").waitFor();
  });
}
