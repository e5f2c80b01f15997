/** The client and `openLog` say once what they leave out. Warnings are per process, so names differ. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import type { Client } from "../../src/clients/node/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { makeFolder } from "../support/program.ts";

describe("warnings", () => {
  let server: TestServer;
  before(async () => {
    server = await startTestServer({ topics: [{ name: "single" }] });
  });
  after(() => server.close());

  /** The warnings of a program that does its work and closes its client. */
  async function warningsOf(
    work: (client: Client) => Promise<unknown>,
    options = {},
  ): Promise<string[]> {
    const seen: string[] = [];
    const { emitWarning } = process as { emitWarning: unknown };
    Object.assign(process, { emitWarning: (text: string) => seen.push(text) });
    try {
      await using client = server.client(options);
      await work(client);
    } finally {
      Object.assign(process, { emitWarning });
    }
    return seen;
  }

  test("the topic of connect has two names, which must agree", async () => {
    for (const option of ["topic", "log"]) {
      await using client = server.client({ [option]: "single" });
      assert.equal(client.name, "single");
    }
    assert.throws(() => server.client({ topic: "a", log: "b" }), { code: "INVALID_ARGUMENT" });
  });

  test("a retention of 0 is reported for each topic, and unlimited is not", async () => {
    const seen = await warningsOf(async (client) => {
      await client.createTopic("zero-a", {
        retention: { bytes: 30 },
        settings: { "retention.ms": "0" },
      });
      await client.createTopic("zero-b", { retention: { ms: 30 } });
      await client.changeTopic("zero-b", { settings: { "retention.ms": " 00" } });
      await client.changeTopic("zero-b", { settings: { "retention.bytes": "0" } });
      await client.changeTopic("zero-b", {
        retention: { ms: "unlimited" },
        settings: { "retention.bytes": "unlimited" },
      });
      const { settings } = await client.describeTopic("zero-b");
      assert.deepEqual(settings, { "retention.ms": "-1", "retention.bytes": "-1" });
    });
    assert.deepEqual(
      seen.map((text) =>
        /^(\S+) means that all records of .*"(.*)"/.exec(text)?.slice(1).join(" "),
      ),
      ["retention.ms=0 zero-a", "retention.ms=0 zero-b", "retention.bytes=0 zero-b"],
    );
  });

  test("openLog explains both meanings of a retention of 0, and takes unlimited", async (t) => {
    const seen = await warningsOf(async () => {
      const options = { fsync: false, retentionMs: 0, retentionBytes: "unlimited" } as const;
      await using log = await openLog(makeFolder(t), options);
      await log.createTopic("kept", { settings: { "retention.ms": "unlimited" } });
      await log.createTopic("emptied", { settings: { "retention.bytes": "0" } });
      assert.deepEqual(log.storage.topics.named("kept")?.settings, { "retention.ms": "-1" });
    });
    assert.equal(seen.length, 2);
    assert.match(
      seen.join("\n"),
      /retentionMs .* no limit.*\n.*bytes=0 means that all records of .*"emptied"/,
    );
  });

  test("openLog takes headers as an object, and reads text and JSON", async (t) => {
    const seen = await warningsOf(async () => {
      await using log = await openLog(makeFolder(t), { fsync: false });
      await log.createTopic("split-visits", { partitions: 2 });
      const second = log.topic("split-visits", { partition: 1 });
      const headers = { kind: "a", none: null, absent: undefined };
      await second.append(Array.from({ length: 10_001 }, () => ({ value: "[1]", headers })));
      let last;
      for await (const record of second.records()) last = record;
      for (const record of [await second.read(0), last]) {
        assert.deepEqual(
          [record?.topic, record?.partition, record?.text(), record?.json()],
          ["split-visits", 1, "[1]", [1]],
        );
        assert.deepEqual(Object.keys(record ?? {}), [
          "offset",
          "timestampMs",
          "key",
          "value",
          "headers",
        ]);
        assert.deepEqual(
          record?.headers.map(({ key, value }) => [key, value?.length]),
          [
            ["kind", 1],
            ["none", undefined],
          ],
        );
      }
    });
    assert.deepEqual(seen, []);
  });
});
