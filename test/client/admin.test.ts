/** The calls for administration, which must be the same over gRPC and HTTP. */
import assert from "node:assert/strict";
import { hostname } from "node:os";
import { after, before, describe, test } from "node:test";
import { limits, type ProglogError } from "../../src/base/index.ts";
import { connect as connectPage } from "../../src/clients/browser/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";
import { until } from "../support/until.ts";

const INVALID = { code: "INVALID_ARGUMENT" };
let server: TestServer;

async function namesOf(items: AsyncIterable<{ readonly name: string }>): Promise<string[]> {
  const names: string[] = [];
  for await (const { name } of items) names.push(name);
  return names;
}

describe("administration", () => {
  before(async () => {
    server = await startTestServer();
  });
  after(() => server.close());

  for (const kind of ["node", "browser"] as const) {
    const connect = () => (kind === "node" ? server.client() : connectPage(server.httpUrl));

    test(`${kind}: a group is listed, described, redriven, reset and deleted`, async () => {
      const client = connect();
      await client.createTopic(kind);
      const topic = client.topic(kind);
      for (const value of "abc") await topic.produce({ key: value, value });
      const first = `${kind}-1`;
      const second = `${kind}-2`;
      for (const group of [first, second]) {
        await topic
          .consumer(group, { attempts: 1, follow: false })
          .run((record) => assert.notEqual(record.text(), "b"), { onError: () => undefined });
      }

      assert.deepEqual(await namesOf(client.groups({ prefix: kind })), [first, second]);
      const page = await client.groupPage({ prefix: kind, limit: 1 });
      assert.deepEqual([page.groups.map(({ name }) => name), page.more], [[first], true]);
      const { topics } = await client.describeGroup(first);
      assert.deepEqual([topics[0]?.topic, topics[0]?.deadRecords], [kind, 1]);
      assert.deepEqual(await client.redriveGroup(first), { topic: kind, records: 1 });
      assert.deepEqual(await client.resetGroup(second, { to: 1 }), {
        topic: kind,
        partitions: [{ partition: 0, oldOffset: 3, newOffset: 1 }],
      });

      await client.deleteGroup(first);
      await assert.rejects(client.describeGroup(first), { code: "UNKNOWN_GROUP" });
      await assert.rejects(client.skipRecord(first, { offset: 0 }), { code: "UNKNOWN_GROUP" });
      const others = Array.from({ length: limits.topicsNamedMax }, (_, at) => `other-${at}`);
      const { readers } = await client.topicReaders([...others, kind]);
      assert.deepEqual(readers, [{ topic: kind, group: second, kind: "consumer", lagRecords: 2 }]);
      await client.deleteGroup(second, { topic: kind });
      assert.deepEqual(await namesOf(client.groups({ prefix: kind })), []);
    });

    test(`${kind}: a group is paused, tells its worker, and gets a chosen dead letter`, async () => {
      const client = connect();
      const name = `changed-${kind}`;
      await client.createTopic(name);
      const topic = client.topic(name);
      for (const value of "ab") await topic.produce({ key: "k", value });
      await topic
        .consumer(name, { attempts: 1, follow: false, onError: () => undefined })
        .run(() => assert.fail("becomes a dead letter"));
      for (const options of [
        {},
        { pause: true },
        { paused: "no" },
        { retry: true },
        { redrive: [1] },
        { paused: true, discard: { from: 0, to: 1 } },
        { discard: [{ from: 0 }] },
        undefined,
      ]) {
        await assert.rejects(client.changeGroup(name, options as never), INVALID);
      }
      const letters = { discard: [{ from: 0, to: 1 }], redrive: [{ from: 1, to: 2 }] };
      assert.deepEqual(await client.changeGroup(name, { paused: true, ...letters }), {
        topic: name,
        paused: true,
        retried: 0,
        redriven: 1,
        discarded: 1,
      });

      const seen: unknown[] = [];
      const members = async () =>
        JSON.stringify((await client.describeGroup(name)).topics[0]?.workers);
      let whileRunning = "";
      const onError = async (error: unknown): Promise<void> => {
        if ((error as ProglogError).details["reason"] !== "paused") return;
        seen.push("paused");
        await client.changeGroup(name, { paused: false });
      };
      await topic.consumer(name, { follow: false, onError }).run(async (record) => {
        seen.push(record.text());
        whileRunning = await members();
      });
      assert.deepEqual(seen, ["paused", "b"]);
      const place = kind === "node" ? `${hostname()}:${process.pid}` : kind;
      assert.ok(whileRunning.includes(`"${place}:`), whileRunning);
      await until(async () => (await members()) === "[]", "a closed worker is listed", 30_000);
    });

    test(`${kind}: the state of the server, permissions and totals`, async () => {
      const client = connect();
      const name = `totals-${kind}`;
      await client.createTopic(name, { partitions: 2, retention: { ms: Infinity, bytes: 9e6 } });
      await client.topic(name, { partition: 1 }).produce({ key: "a", value: "1" });

      const status = await client.status();
      assert.deepEqual([status.leader, status.members.length], [status.server, 1]);
      assert.deepEqual(await client.openTransactions(), { transactions: [], total: 0 });
      const names = Array.from({ length: limits.topicsNamedMax + 1 }, (_, at) => `t${at}`);
      const { topics } = await client.permissions({ topics: names });
      assert.deepEqual(
        topics.map(({ topic }) => topic),
        names,
      );
      const [totals] = (await client.topicPage({ prefix: name })).topics;
      assert.deepEqual(
        [totals?.partitions, totals?.records, totals?.settings],
        [2, 1, { "retention.ms": "-1", "retention.bytes": "9000000" }],
      );
      assert.equal((await client.eraseKey(name, Uint8Array.of(97))).records, 1);
    });

    test(`${kind}: a truncated topic has no records, and its offsets continue`, async () => {
      const client = connect();
      const name = `truncated-${kind}`;
      await client.createTopic(name, { partitions: 2 });
      const topic = client.topic(name, { partition: 1 });
      for (const value of "ab") await topic.produce({ value });

      // Deleting all partitions in place of the one that was meant would lose records.
      await assert.rejects(client.truncateTopic(name, { partition: 0 } as never), INVALID);
      await assert.rejects(client.truncateTopic(undefined as never), INVALID);
      assert.equal((await topic.offsets()).lowest, 0);
      assert.deepEqual(await client.truncateTopic(name), {
        partitions: [
          { partition: 0, lowest: 0 },
          { partition: 1, lowest: 2 },
        ],
      });
      await topic.produce({ value: "c" });
      const offsets: number[] = [];
      for await (const { offset } of topic.records()) offsets.push(offset);
      assert.deepEqual(offsets, [2]);
    });

    test(`${kind}: only the retention of default can be changed, and not to 0`, async () => {
      const client = connect();
      const ms = kind === "node" ? 7_200_000 : 3_600_000;
      await client.changeTopic("default", { retention: { ms, bytes: "unlimited" } });
      for (const change of [{ retention: { ms: 0 } }, { retention: { ms: 9 }, partitions: 2 }]) {
        await assert.rejects(client.changeTopic("default", change), INVALID);
      }
      await using cluster = new ClusterClient(server.address);
      const { retention } = await cluster.ask("GetStatus", {});
      assert.deepEqual(retention, { retentionMs: ms, retentionBytes: 0 });
    });

    test(`${kind}: a change with a missing or misspelled argument is rejected`, async () => {
      const client = connect();
      const missing = undefined as never;
      await assert.rejects(client.eraseKey(missing, "a"), INVALID);
      await assert.rejects(client.eraseKey("", "a"), INVALID);
      await assert.rejects(client.eraseKey("default", missing), INVALID);
      await assert.rejects(client.deleteGroup("g", { topik: "a" } as never), INVALID);
      await assert.rejects(client.deleteGroup(missing), INVALID);
      await assert.rejects(client.resetGroup("g", {}), INVALID);
      await assert.rejects(client.resetGroup("g", { to: NaN }), INVALID);
      await assert.rejects(client.resetGroup("g", { to: new Date(NaN) }), INVALID);
      await assert.rejects(client.resetGroup("g", { to: 0, partition: NaN }), INVALID);
      await assert.rejects(client.skipRecord("g", { offset: missing }), INVALID);
      await assert.rejects(client.createTopic("t", { retention: { days: 1 } as never }), INVALID);
    });
  }

  test("a page can pass the numbers of a topic as text", async () => {
    const page = connectPage(server.httpUrl);
    await page.createTopic("form", { partitions: "2", retention: { ms: "5000" } } as never);
    const { partitions, settings } = await page.describeTopic("form");
    assert.deepEqual([partitions.length, settings], [2, { "retention.ms": "5000" }]);
  });
});
