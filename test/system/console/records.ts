import assert from "node:assert/strict";
import { exec } from "node:child_process";
import { test } from "node:test";
import { promisify } from "node:util";
import { ClusterClient } from "../../../src/clients/node/index.ts";
import { startTestServer } from "../../../src/clients/test-server/index.ts";
import { RawProducer, TOPIC } from "../../kafka/raw-producer.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { runCli } from "../../support/server.ts";
import { CLIPBOARD, copiedBy, expectAccessible, MARKUP, visit } from "./rig.ts";

export function recordTests(): void {
  test("a search for a whole key leaves out longer keys", async () => {
    await using server = await startTestServer({ topics: ["orders"] });
    const keys = ["User-1", "user-1", ...Array.from({ length: 300 }, (_, at) => `user-1${at}`)];
    const records = keys.map((key) => ({ key, value: "user-1" }));
    await server.client().produceAll([{ topic: "orders", records }]);
    await using visitor = await visit(`${server.httpUrl}/console/topic?topic=orders&search=user-1`);
    const { page } = visitor;
    await page.getByLabel("Where to search").selectOption("Whole key");
    await page.getByText("2 matches in all 302 records").waitFor();
    await page.getByRole("button", { name: "match case" }).click();
    await page.reload();
    await page.getByText("1 match in all 302 records").waitFor();
    await page.getByRole("searchbox").fill("user-");
    await page.getByText("No key equals this text").waitFor();
  });

  test("a person appends a record, reads it, and copies it; its text stays text", async () => {
    await using server = await startTestServer({ topics: ["orders"] });
    const orders = server.client().topic("orders");
    await using visitor = await visit(`${server.httpUrl}/console/topic?topic=orders`, CLIPBOARD);
    const { page } = visitor;
    const rows = page.locator(".record-row");
    await page.getByText("No records yet").waitFor();

    await page.getByRole("button", { name: "Append" }).press("Enter");
    const dialog = page.getByRole("dialog");
    await dialog.getByLabel("Key", { exact: true }).fill(MARKUP);
    const value = `{"id":12345678901234567890,"note":"${MARKUP} '$(exit 1)'","tags":["a"]}`;
    await dialog.getByLabel("Value").fill(value);
    await dialog.getByRole("button", { name: "Add header" }).click();
    for (const part of ["Name", "Value"]) {
      await dialog.getByLabel(`${part} of header 1`).fill(MARKUP);
    }
    await expectAccessible(page);
    await dialog.getByRole("button", { name: "Append" }).click();

    await rows.filter({ hasText: value }).press("Enter");
    const details = page.locator(".record-details");
    await details.getByText("12345678901234567890").waitFor();
    assert.equal(await details.getByText(MARKUP).count(), 4);
    await details.getByRole("button", { name: '"tags"' }).press("Enter");
    await details.getByText("1 item").waitFor();
    await expectAccessible(page);
    await details.getByRole("radio", { name: "Hex" }).check();
    await details.getByText("7b 22 69 64").waitFor();

    await promisify(exec)(await copiedBy(page, "Copy as curl"));
    const first = await orders.read(0);
    const second = await orders.read(1);
    assert.deepEqual(
      [second.key, second.text(), second.headers],
      [first.key, value, first.headers],
    );

    // Opening a record has paused the list.
    await page.getByText("1 new record").waitFor();
    assert.equal(await rows.count(), 1);
    const link = await copiedBy(page, "Copy link");
    await page.getByRole("button", { name: "Resume" }).click();
    await rows.nth(1).waitFor();

    await using operator = new ClusterClient(server.address, { log: "orders" });
    await operator.ask("EraseRecords", { partition: 0, from: 0 });
    await page.goto(link);
    await details.getByText("This record was erased").waitFor();
  });

  test("a person appends a binary record again, edits a copy, and downloads all for an import", async () => {
    await using server = await startTestServer({ topics: ["orders", "copy"] });
    const orders = server.client().topic("orders");
    const headers = [
      { key: "lines", value: "a\r\nb" },
      { key: "none", value: null },
    ];
    // The list loads only the beginning of such a value.
    await orders.produce({
      key: Uint8Array.of(0, 0, 4, 210),
      value: "long ".repeat(1_000),
      headers,
    });
    await using visitor = await visit(`${server.httpUrl}/console/topic?topic=orders`);
    const { page } = visitor;
    const dialog = page.getByRole("dialog");
    await page.locator(".record-key", { hasText: "1234" }).click();
    for (const edited of [undefined, "edited"]) {
      await page.getByRole("button", { name: "Append again" }).click();
      if (edited !== undefined) await dialog.getByLabel("Value", { exact: true }).fill(edited);
      await dialog.getByRole("button", { name: "Append" }).click();
      await dialog.waitFor({ state: "detached" });
    }
    await page.getByRole("button", { name: "Resume" }).click();
    await page.locator(".record-row", { hasText: "edited" }).waitFor();
    const [download] = await Promise.all([
      page.waitForEvent("download"),
      page.getByRole("button", { name: "Download" }).click(),
    ]);
    const target = ["--topic", "copy", "--address", server.address];
    const { code, stderr } = await runCli(["log", "import", await download.path(), ...target]);
    assert.equal(code, 0, stderr);
    const first = await orders.read(0);
    for (const [offset, text] of [first.text(), first.text(), "edited"].entries()) {
      const copy = await server.client().topic("copy").read(offset);
      assert.deepEqual([copy.key, copy.text(), copy.headers], [first.key, text, first.headers]);
    }
  });

  test("the list says that it lacks records behind an open transaction", async () => {
    await using server = await startTestServer({ topics: [TOPIC] });
    using client = await KafkaClient.open(server.kafka);
    const producer = await RawProducer.start(client, "transfer");
    await producer.send("open");
    await server.client().topic(TOPIC).produce({ value: "behind" });
    await using visitor = await visit(`${server.httpUrl}/console/topic?topic=${TOPIC}`);
    const note = visitor.page.getByText("An open transaction is blocking newer records");
    await note.waitFor();
    await producer.end("abort");
    await note.waitFor({ state: "detached" });
  });

  test("a person pages, jumps and searches in a busy topic with a large record", async () => {
    await using server = await startTestServer();
    const client = server.client();
    await client.createTopic("events", { partitions: 2 });
    const append = (partition: number, count: number, name: string): Promise<unknown> => {
      const records = Array.from({ length: count }, (_, at) => ({ value: `${name} ${at}.` }));
      return client.produceAll([{ topic: "events", partition, records }]);
    };
    const large = JSON.stringify([...new Array<number>(500_000).fill(1), { name: "Needle" }]);
    await client.topic("events", { partition: 1 }).produce({ value: large });
    await append(0, 120, "early");
    await using visitor = await visit(`${server.httpUrl}/console/topic?topic=events`);
    const { page } = visitor;
    const row = (text: string) => page.locator(".record-row", { hasText: text });
    await row("early 119.").waitFor();

    await append(1, 5_000, "burst");
    await page.getByText("4,950 records skipped", { exact: true }).waitFor();
    await page.getByRole("button", { name: "Show them" }).click();
    await row("burst 4900.").waitFor();
    await page.getByRole("button", { name: "Show older" }).click();
    await row("early 20.").waitFor();

    await page.getByRole("button", { name: "Jump to" }).click();
    await page.getByRole("textbox", { name: "Offset" }).fill("7");
    await page.keyboard.press("Enter");
    await page.getByRole("group", { name: "Value" }).getByText("early 7.").waitFor();
    await page.getByRole("button", { name: "Jump to" }).click();
    await page.getByRole("radio", { name: "Time" }).check();
    await page.getByRole("textbox", { name: "Time" }).fill("2020-01-01T00:00");
    await page.getByRole("button", { name: "Jump", exact: true }).click();
    await page.getByText("Jumped to 2020-01-01").waitFor();
    await row("early 0.").waitFor();
    await page.getByRole("button", { name: "Show newest" }).click();
    await page.getByLabel("Partition to show").selectOption("All partitions");
    await row("burst 4999.").waitFor();

    // The search is held at its first request, so that it can be stopped.
    await page.route("**/v1/search*", (route) =>
      route.request().postData()?.includes("needle") === true ? undefined : route.continue(),
    );
    await page.getByRole("searchbox").fill("needle");
    await page.getByRole("button", { name: "Stop", exact: true }).click();
    await page.unrouteAll();
    await page.getByRole("button", { name: "Continue the search" }).click();
    await page.getByText("1 match in all 5,121 records").waitFor();
    await row("match further on").click();
    await page.locator(".record-code mark", { hasText: "Needle" }).waitFor();
    assert.ok((await page.locator(".record-code *").count()) < 1_000);
    await expectAccessible(page);
    await page.getByRole("button", { name: "match case" }).click();
    await page.getByRole("heading", { name: "No matches" }).waitFor();
  });
}
