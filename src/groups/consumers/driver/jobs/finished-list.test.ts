import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { CONSUMER_ORDERS, limits as baseLimits, seededRandom } from "#base";
import type { ListedJob } from "#base";
import { findPartition } from "#server/service";
import { COMPACT_AT_ONCE, compactWhole } from "../../../../cluster/replica/testing/compacted.ts";
import { CALLER, cancelAll, listAll } from "../testing/jobs.ts";
import { bytes, DEAD_TOPIC, KEY, resultOf, textOf, withRig } from "../testing/rig.ts";
import type { Rig } from "../testing/rig.ts";
import { decodeToken, encodeToken } from "./finished-token.ts";
import { pageReadBytesMax } from "./limits.ts";

const valuesOf = (jobs: readonly ListedJob[]) => jobs.map(({ value }) => textOf(value));
const finished = async (rig: Rig, query = {}) => valuesOf(await listAll(rig, "finished", query));

async function drain(rig: Rig, outcome: "done" | "reject" = "done"): Promise<void> {
  for (let leases; (leases = await rig.lease({ maxLeases: 100 })).length > 0;) {
    await rig.report(...leases.map((each) => resultOf(each, outcome)));
  }
}

/** Lists all pages on a new leader, and returns their offsets and the number of bytes that each has read. */
async function pagesOf(t: TestContext, rig: Rig, topics: string[] = [KEY.topic]) {
  await rig.failOver();
  const mocks = topics.map(
    (topic) => t.mock.method(findPartition(rig.topics, { topic, partition: 0 }), "read").mock,
  );
  const jobs = await rig.consumers.jobs();
  const pages: { offsets: number[]; readBytes: number }[] = [];
  let after = "";
  do {
    assert.ok(pages.length < 100, "the list ends");
    for (const mock of mocks) mock.resetCalls();
    const page = await jobs.list(KEY, { state: "finished", after }, CALLER);
    let readBytes = 0;
    for (const { result } of mocks.flatMap(({ calls }) => calls)) {
      for (const { length } of (await result) ?? []) readBytes += length;
    }
    pages.push({ offsets: page.jobs.map(({ status }) => status.offset), readBytes });
    after = page.next;
  } while (after !== "");
  return pages;
}

test("partitions are merged by the order of the appends, whatever the timestamps are", () =>
  withRig(async (rig) => {
    const random = seededRandom(7);
    const appended: string[] = [];
    for (let batch = 0; batch < 40; batch++) {
      const values = Array.from({ length: 1 + (random.u32() % 6) }, (_, at) => `${batch}.${at}`);
      const records = values.map((value) => ({ value: bytes(value), timestampMs: random.u32() }));
      await rig.produce(records, random.u32() % 4);
      appended.unshift(...values.toReversed());
    }
    assert.deepEqual(await finished(rig), []);
    await drain(rig);
    for (const limit of [1, 7, 1_000]) assert.deepEqual(await finished(rig, { limit }), appended);
    assert.deepEqual(await finished(rig, { search: "39.0", limit: 1 }), ["39.0"]);
  }, 5));

for (const order of CONSUMER_ORDERS) {
  test(`order ${order}: only jobs that succeeded are listed, also after a redrive`, () =>
    withRig(async (rig) => {
      await rig.produce(["done", "dead", "redriven", "cancelled", "erased", "last"]);
      await rig.work({ settings: { order } });
      await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
      await cancelAll(rig, 3);
      for (const outcome of ["done", "reject", "reject", "done", "done"] as const) {
        await rig.report(resultOf(await rig.leaseOne({ runRecords: 1, waitMs: 9_000 }), outcome));
      }
      await rig.until(() => rig.summary.deadRecords === 2);
      const log = findPartition(rig.topics, { topic: KEY.topic, partition: 0 });
      await rig.replica.eraser.eraseRecords(log, { from: 4, to: 5 });
      assert.deepEqual(await finished(rig), ["last", "done"]);
      assert.ok(await (await rig.consumers.jobs()).retry(KEY, { offset: 2 }, CALLER));
      const lease = await rig.leaseOne();
      await rig.produce(["waiting"]);
      assert.deepEqual(await finished(rig), ["last", "done"]);
      await rig.report(resultOf(lease));
      await rig.failOver();
      assert.deepEqual(await finished(rig, { limit: 1 }), ["last", "redriven", "done"]);
      await rig.replica.retention.removeBefore({ topic: KEY.topic, partition: 0 }, 1);
      assert.deepEqual(await finished(rig), ["last", "redriven"]);
      await rig.consumers.table?.reset({ ...KEY, offsets: [{ partition: 0, offset: 7 }] });
      assert.deepEqual(await finished(rig), ["last", "redriven"]);
    }));

  test(`order ${order}: the backlog is not read`, (t) =>
    withRig(async (rig) => {
      await rig.produce(["first"]);
      await rig.report(resultOf(await rig.leaseOne({ settings: { order } })));
      for (let count = 0; count < 4; count++) {
        await rig.produce([{ value: new Uint8Array(900_000) }]);
      }
      const [page, ...others] = await pagesOf(t, rig);
      assert.deepEqual([page?.offsets, others], [[0], []]);
      assert.ok((page?.readBytes ?? Infinity) < 1_000);
    }));
}

for (const partitions of [1, 2]) {
  test(`a compacted topic lists the records that have survived (${partitions} partitions)`, () =>
    withRig(async (rig) => {
      for (const batch of [["a", "b", "a"], ["c"], ["d", "c", "c", "d"]]) await rig.produce(batch);
      await drain(rig);
      const { replica } = rig;
      await replica.appends.changeTopic({
        kind: "set",
        name: KEY.topic,
        settings: COMPACT_AT_ONCE,
      });
      await compactWhole(replica, KEY.topic);
      await rig.produce(["e"], partitions - 1);
      await rig.failOver();
      await drain(rig);
      for (const limit of [1, 100]) {
        assert.deepEqual(await finished(rig, { limit }), ["e", "d", "c", "a", "b"]);
      }
    }, partitions));
}

test("markers, aborted records and open transactions are not listed", () =>
  withRig(async (rig) => {
    const transact = async (value: string, partition: number, commit?: boolean): Promise<void> => {
      const end = await rig.transact(value, partition);
      if (commit !== undefined) await end(commit);
    };
    await transact("first", 0, true);
    await transact("aborted", 1, false);
    await transact("second", 1, true);
    await rig.produce(["third"]);
    await transact("aborted last", 0, false);
    await transact("open", 1);
    await rig.produce(["behind"], 1);
    await drain(rig);
    await rig.failOver();
    for (const limit of [1, 100]) {
      assert.deepEqual(await finished(rig, { limit }), ["third", "second", "first"]);
    }
  }, 2));

test("a page reads a bounded amount, however many dead jobs precede the next finished one", (t) =>
  withRig(async (rig) => {
    await rig.produce(["first"]);
    await drain(rig);
    await rig.consumers.ensureDeadTopic(DEAD_TOPIC);
    for (let count = 1; count <= 30; count++) {
      await rig.produce([{ value: new Uint8Array(200_000) }]);
      await drain(rig, "reject");
      await rig.until(() => rig.summary.deadRecords === count);
    }
    // The small records make the window grow just before it reaches the large ones.
    await rig.produce(Array.from({ length: 9 }, (_, at) => `${at}`));
    await drain(rig);
    const pages = await pagesOf(t, rig, [KEY.topic, DEAD_TOPIC]);
    assert.deepEqual(
      pages.flatMap(({ offsets }) => offsets),
      [39, 38, 37, 36, 35, 34, 33, 32, 31, 0],
    );
    assert.ok(pages.length >= 3);
    for (const { readBytes } of pages) {
      assert.ok(readBytes < 1.5 * pageReadBytesMax, `a page has read ${readBytes} bytes`);
    }
  }));

test("the token of the largest topic fits into a URL, and other texts are rejected", () => {
  const bookmarks = Array.from({ length: baseLimits.topicPartitionsMax }, (_, partition) => {
    const step = (partition * 7_919) % 100_000;
    return { partition, end: 1e9 + step, bound: { appendedAt: 1.8e12 - step, index: 1e9 - step } };
  });
  const token = encodeToken(bookmarks);
  assert.ok(encodeURIComponent(token).length < 24_000);
  assert.deepEqual([...decodeToken(token).values()], bookmarks);
  for (const text of ["f", "0.0", "f.1_2_3", "f.1_2_3_?", `${token}.1_1_1_1`]) {
    assert.throws(() => decodeToken(text), { code: "INVALID_ARGUMENT" });
  }
});
