/** Retention in a log whose only segment never fills. */
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { openLog } from "../../../clients/embedded/open-log.ts";
import type { OpenLogOptions } from "../../../clients/embedded/open-log.ts";
import type { EmbeddedRecords } from "../../../clients/embedded/records.ts";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";
import { planChange } from "../topics/topic-changes.ts";

const PASS_MS = baseLimits.retentionIntervalMs;
const YEAR_MS = 365 * 86_400_000;

async function quietLog(t: TestContext, options: OpenLogOptions = {}) {
  const directory = await mkdtemp(join(tmpdir(), "proglog-quiet-"));
  const clock = new ManualClock();
  const log = await openLog(directory, { clock, freeBytesMin: 0, fsync: false, ...options });
  t.after(async () => {
    await log.close();
    await rm(directory, { recursive: true });
  });
  const pass = async (): Promise<void> => {
    clock.advance(PASS_MS);
    // Changes run one after another, so this waits for the retention pass.
    await log.truncateFront(0);
    await new Promise(setImmediate);
  };
  return { log, clock, pass };
}

const put = (to: EmbeddedRecords, bytes = 1): Promise<unknown> =>
  to.append([{ value: new Uint8Array(bytes) }]);

test("each record goes in the first pass after its time, also in default", async (t) => {
  const retentionMs = 2.5 * PASS_MS;
  const { log, pass } = await quietLog(t, { retentionMs });
  await log.createTopic("quiet", { settings: { "retention.ms": String(retentionMs) } });
  const all = [log, log.topic("quiet"), log.topic("kept")];
  for (let round = 1; round <= 6; round++) {
    for (const records of all) await put(records);
    await pass();
    const expired = Math.max(0, round - 2);
    assert.deepEqual(
      all.map(({ lowestOffset }) => lowestOffset),
      [expired, expired, 0],
    );
  }
  await pass();
  await pass();
  assert.deepEqual(
    all.map(({ lowestOffset }) => lowestOffset),
    [6, 6, 0],
  );
  assert.equal(log.storage.entries.segmentCount, 1);
});

test("records of more than a year ago go with the next record that expires", async (t) => {
  const { log, clock, pass } = await quietLog(t);
  await log.createTopic("history", { settings: { "retention.ms": String(YEAR_MS / 8) } });
  const topic = log.topic("history");
  // As under 0.2.0.
  const { retention } = log.storage;
  const { mock } = t.mock.method(retention, "planBatchRemovals", () => Promise.resolve([]));
  for (let month = 0; month < 16; month++) {
    await put(topic);
    clock.advance(YEAR_MS / 12);
    await pass();
  }
  await put(topic);
  mock.restore();
  await pass();
  await pass();
  assert.equal(topic.lowestOffset, 15);
});

test("an empty cleanup.policy stays if the settings are written back", async (t) => {
  t.mock.method(process, "emitWarning", () => undefined);
  const { log } = await quietLog(t);
  await log.createTopic("kept", { settings: { "cleanup.policy": " ", "retention.ms": "1" } });
  const { settings } = log.storage.topics.named("kept") ?? assert.fail();
  assert.equal(planChange({ kind: "set", name: "kept", settings }, log.storage.topics), undefined);
});

test("a retention of years applies too", async (t) => {
  const { log, clock } = await quietLog(t);
  clock.advance(limits.clockMsMin - clock.now());
  await log.createTopic("years", { settings: { "retention.ms": String(2 * YEAR_MS) } });
  for (let round = 0; round < 5; round++) {
    await put(log.topic("years"));
    clock.advance(0.45 * YEAR_MS);
    await log.truncateFront(0);
    await new Promise(setImmediate);
  }
  assert.equal(log.topic("years").lowestOffset, 1);
});

test("a partition keeps its limit of bytes, also after a deletion whose size is not known", async (t) => {
  const { log, pass } = await quietLog(t);
  await log.createTopic("sized", { settings: { "retention.bytes": "10000" } });
  const sized = log.topic("sized");
  const fill = async (count: number): Promise<void> => {
    for (let i = 0; i < count; i++) await put(sized, 1_000);
  };
  await fill(30);
  await sized.truncateFront(15);
  await pass();
  // A batch has 1,070 bytes, so nine are less than the limit.
  assert.equal(sized.lowestOffset, 20);
  await fill(3);
  await pass();
  assert.equal(sized.lowestOffset, 23);
  const [partition] = log.storage.topics.named("sized")?.partitions ?? [];
  assert.equal(partition && partition.appendedBytes - partition.removedBytes, 10_700);
});

test("a setting with spaces or an empty policy keeps the records that Kafka keeps", async (t) => {
  const { log, pass } = await quietLog(t);
  const policies = ["compact, delete", " compact", ""];
  for (const [at, policy] of policies.entries()) {
    await log.createTopic(`t${at}`, {
      settings: { "retention.ms": " 1", "cleanup.policy": policy },
    });
    await put(log.topic(`t${at}`));
  }
  await pass();
  assert.deepEqual(
    policies.map((_, at) => log.topic(`t${at}`).lowestOffset),
    [1, 0, 0],
  );
});

test("with LogAppendTime, a record has the time of its append", async (t) => {
  const { log, clock } = await quietLog(t);
  await log.createTopic("stamped", { settings: { "message.timestamp.type": "LogAppendTime" } });
  await log.topic("stamped").append([{ value: "v", timestampMs: 2 }]);
  assert.equal((await log.topic("stamped").read(0)).timestampMs, clock.now());
});

test("a pass reads a limited amount, and the next one continues with other partitions", async (t) => {
  const { log, pass } = await quietLog(t);
  const large = log.topic("large");
  const small = log.topic("small");
  for (const name of ["large", "small"]) {
    await log.createTopic(name, { settings: { "retention.bytes": "1" } });
  }
  const count = limits.retentionReadBytesMax / 1_000_000 + 4;
  for (let i = 0; i < count; i++) await put(large, 1_000_000);
  for (let i = 0; i < 2; i++) await put(small);
  const kept = (): number[] => [large, small].map((each) => each.nextOffset - each.lowestOffset);
  await pass();
  assert.deepEqual(kept(), [4, 2]);
  await pass();
  await pass();
  assert.deepEqual(kept(), [1, 1]);
});

test("after a start, the second pass continues at a random partition", async (t) => {
  const { log } = await quietLog(t, { random: { u32: () => 2 } });
  for (const name of ["a", "b", "c", "d"]) {
    await log.createTopic(name, { settings: { "retention.bytes": "1" } });
    for (let i = 0; i < 2; i++) await put(log.topic(name));
  }
  const { retention, topics } = log.storage;
  const plan = async (mayContinue: boolean): Promise<number[]> =>
    (await retention.planBatchRemovals(0, () => mayContinue)).map(({ topicId }) => topicId);
  await plan(false);
  assert.deepEqual(await plan(true), [topics.named("d")?.id]);
  assert.equal((await plan(true)).length, 4);
});
