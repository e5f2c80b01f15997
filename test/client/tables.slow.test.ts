/** `table()` of both clients, against a server. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { z } from "zod";
import { gapBatch } from "../../src/base/index.ts";
import { connect as connectPage } from "../../src/clients/browser/index.ts";
import { json, type Table } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const COMPACT = { "cleanup.policy": "compact" };
let server: TestServer;

function textsOf(table: Table): Record<string, string> {
  return Object.fromEntries(Array.from(table, ([key, record]) => [key, record.text()]));
}

function nextChange<Value>(table: Table<Value>): Promise<string> {
  return new Promise((resolve) => void table.onChange(resolve));
}

describe("tables", () => {
  before(async () => {
    server = await startTestServer();
  });
  after(() => server.close());

  for (const kind of ["node", "browser"] as const) {
    const connect = () => (kind === "node" ? server.client() : connectPage(server.httpUrl));

    test(`${kind}: a table has all partitions, follows them, and ends with its topic`, async () => {
      const client = connect();
      const other = server.client();
      await client.createTopic(kind, { partitions: 3, settings: COMPACT });
      const { settings, compaction } = await client.describeTopic(kind);
      assert.deepEqual([settings, compaction], [COMPACT, "enabled"]);
      const topic = client.topic(kind, { partition: "all" });
      for (const key of "abcda") await topic.produce({ key, value: key.toUpperCase() });
      await topic.produce({ key: "b", value: null });

      const ended = new AbortController();
      await using table = await client
        .topic(kind)
        .table({ onError: (error) => ended.abort(error) });
      assert.deepEqual(textsOf(table), { a: "A", c: "C", d: "D" });
      const changed = nextChange(table);
      await other.topic(kind, { partition: "all" }).produce({ key: "c", value: null });
      assert.equal(await changed, "c");
      await other.changeTopic(kind, { partitions: 4 });
      await other.topic(kind, { partition: 3 }).produce({ key: "e", value: "E" });
      await other.topic(kind, { partition: 3 }).produceBatches([gapBatch(0, 5)], 1);
      await table.sync();
      assert.deepEqual(textsOf(table), { a: "A", d: "D", e: "E" });

      await assert.rejects(topic.table({ bytesMax: 1_000 }), { code: "RESOURCE_EXHAUSTED" });
      await assert.rejects(client.topic(kind, { partition: 1 }).table(), /covers all partitions/);
      await assert.rejects(topic.table({ signal: AbortSignal.abort() }), { code: "CANCELLED" });
      await other.deleteTopic(kind);
      await assert.rejects(table.sync(), { code: "UNKNOWN_LOG" });
      assert.ok(ended.signal.aborted);
      await assert.rejects(topic.table(), { code: "UNKNOWN_LOG" });
    });

    test(`${kind}: default is a table too, with decoded values`, async () => {
      const client = connect();
      await client.produce({ key: kind, value: "7" });
      await using table = await client.table({ decode: (record) => record.json<number>() });
      assert.equal(table.get(kind), 7);
    });
  }

  test("a typed table validates values, and ends with its client", async () => {
    const client = server.client();
    await client.createTopic("prices", { partitions: 2, settings: COMPACT });
    const raw = client.topic("prices", { partition: "all" });
    const prices = raw.typed(json(z.object({ cents: z.int() })));
    await using producer = prices.producer();
    for (const key of "abcd") void producer.send({ cents: 1 }, { key });
    void producer.delete("a");
    await producer.close();
    await prices.delete("b");
    await raw.produce({ key: "c", value: '{"cents":"many"}' });
    await assert.rejects(
      prices.delete(undefined as unknown as string),
      /the key passed to delete\(\) must be/,
    );

    const errors: string[] = [];
    const table = await prices.table({ onError: ({ message }) => void errors.push(message) });
    assert.deepEqual([...table], [["d", { cents: 1 }]]);
    assert.match(
      errors.join("\n"),
      /^the record .* is invalid, so its key is absent from the table: cents: .*$/,
    );
    await client.close();
    await assert.rejects(table.sync(), { code: "CLOSED" });
    assert.deepEqual([table.size, errors.length], [1, 1]);
  });
});
