/** The client and `openLog` say once what they leave out. Warnings are per process, so names differ. */
import assert from "node:assert/strict";
import { after, before, describe, mock, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { foregroundClock } from "../../src/base/index.ts";
import { Connection } from "../../src/clients/node/connection/connection.ts";
import { type Client } from "../../src/clients/node/index.ts";
import * as limits from "../../src/clients/node/limits.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { ClusterLog } from "../../src/cluster/replica/cluster-log.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { makeFolder } from "../support/program.ts";

const WAYS: Readonly<Record<string, (client: Client, topic: string) => Promise<unknown>>> = {
  produce: (client, topic) => client.topic(topic).produce({ value: "x" }),
  records: (client, topic) => client.topic(topic).records().next(),
  offsets: (client, topic) => client.topic(topic).offsets(),
  produceAll: (client, topic) => client.produceAll([{ topic, records: [{ value: "x" }] }]),
  send: async (client, topic) => {
    await using producer = client.producer();
    await producer.send({ value: "x" }, { topic });
  },
};
const SEVERAL = [
  ...Object.keys(WAYS),
  "option-topic",
  "option-log",
  "named",
  "stated",
  "unstated",
  "burst-77",
  "burst-999",
];

describe("warnings", () => {
  let server: TestServer;
  before(async () => {
    const topics = SEVERAL.map((name) => ({ name, partitions: 3 }));
    server = await startTestServer({ topics: [...topics, { name: "single" }] });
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
    // `close()` waits only briefly for pending lookups, so a stall of this process would lose their warnings.
    const startTimer = foregroundClock.after.bind(foregroundClock);
    const timers = mock.method(foregroundClock, "after", (ms: number, run: () => void) =>
      ms === limits.unnamedCloseMs ? () => undefined : startTimer(ms, run),
    );
    try {
      await using client = server.client(options);
      await work(client);
    } finally {
      timers.mock.restore();
      Object.assign(process, { emitWarning });
    }
    return seen;
  }

  for (const [topic, use] of Object.entries(WAYS)) {
    test(`${topic} without a partition warns once, and names "all"`, async () => {
      const [first = "", ...more] = await warningsOf((client) => use(client, topic));
      assert.match(first, new RegExp(`"${topic}" has 3 partitions.*partition 0.*"all"`));
      assert.deepEqual([...more, ...(await warningsOf((client) => use(client, topic)))], []);
    });
  }

  test("the topic of connect has two names, and warns too", async () => {
    for (const option of ["topic", "log"]) {
      const name = `option-${option}`;
      const seen = await warningsOf((client) => client.produce({ value: "x" }), { [option]: name });
      assert.match(seen.join(), new RegExp(`^the topic "${name}" has 3`));
    }
    assert.throws(() => server.client({ topic: "a", log: "b" }), { code: "INVALID_ARGUMENT" });
  });

  test("a named partition, a single one and a whole topic cause no warning", async () => {
    const seen = await warningsOf(async (client) => {
      await client.topic("named", { partition: 0 }).produce({ value: "x" });
      await client.topic("named", { partition: "all" }).produce({ value: "x" });
      await client.topic("single").produce({ value: "x" });
      await client.produce({ value: "x" });
    });
    assert.deepEqual(seen, []);
  });

  test("a thousand topics need a few lookups, also one after another", async (t) => {
    const calls = t.mock.method(Connection.prototype, "unary");
    const seen = await warningsOf(async (client) => {
      const signal = AbortSignal.abort();
      for (let at = 0; at < 1_000; at++) {
        await assert.rejects(client.topic(`burst-${at}`).offsets({ signal }));
        await nextTurn();
      }
    });
    assert.deepEqual(seen.map((text) => text.split('"')[1]).sort(), ["burst-77", "burst-999"]);
    const lookups = calls.mock.calls.filter(({ arguments: [name] }) => name === "ListTopics");
    assert.ok(lookups.length < 2 * limits.unnamedLookupsBurstMax, `${lookups.length} lookups`);
  });

  test("a producer looks up a topic only if the answer lacks its number of partitions", async (t) => {
    const calls = t.mock.method(Connection.prototype, "unary");
    const lookupsAfter = async (topic: string): Promise<number> => {
      const seen = await warningsOf(async (client) => WAYS["send"]?.(client, topic));
      assert.match(seen.join(), /has 3 partitions/);
      return calls.mock.calls.filter(({ arguments: [name] }) => name === "ListTopics").length;
    };
    assert.equal(await lookupsAfter("stated"), 0);
    t.mock.method(ClusterLog.prototype, "withId", () => undefined);
    assert.equal(await lookupsAfter("unstated"), 1);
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
      assert.deepEqual(log.engine.topics.named("kept")?.settings, { "retention.ms": "-1" });
    });
    assert.equal(seen.length, 2);
    assert.match(
      seen.join("\n"),
      /retentionMs .* no limit.*\n.*bytes=0 means that all records of .*"emptied"/,
    );
  });

  test("openLog takes headers as an object, reads text and JSON, and warns alike", async (t) => {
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
      for (let round = 0; round < 2; round++) {
        await log.topic("split-visits").append([{ value: "x" }]);
      }
    });
    const expected = [/"split-visits" has 2 partitions/];
    assert.equal(seen.length, expected.length, seen.join("\n"));
    for (const [at, words] of expected.entries()) assert.match(seen[at] ?? "", words);
  });
});
