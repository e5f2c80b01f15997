import assert from "node:assert/strict";
import { test } from "node:test";
import { FaultDisk } from "../../../../sim/disk/index.ts";
import {
  appendBatch,
  createTopic,
  DIRECTORY,
  openOn,
  prepare,
  put,
} from "../../../../test/log/workload.ts";
import { decodeBatch, encodeBatch, ENTRY_TYPE, seededRandom, stampBatch } from "#base";
import type { Entry } from "#base";
import { encodeLogStart } from "../format/log-start.ts";
import { decodeSide } from "../format/side-file.ts";
import { encodeParts, encodeRemovals, encodeTopicChange } from "../format/topic-entry.ts";
import type { Log } from "../log.ts";
import type { LogOptions } from "../options.ts";
import type { Partition } from "../topics/topic-table.ts";
import { removalOfAll } from "../retention/topic-retention.ts";

const OPTIONS = { segmentBytesMax: 20_000 } satisfies Partial<LogOptions>;

function produce(log: Log, to: readonly Partition[], value: string): void {
  const parts = to.map((partition) => {
    const batch = encodeBatch([{ value: new TextEncoder().encode(value) }], { nowMs: 1 });
    stampBatch(batch, partition.nextOffset, 1);
    return { topicId: partition.topicId, partition: partition.partition, batch };
  });
  put(log, ENTRY_TYPE.topicRecords, encodeParts(parts));
}

async function commit(log: Log): Promise<void> {
  await log.sync();
  log.setCommitIndex(log.lastIndex);
}

async function valuesOf(log: Log, name: string): Promise<string[]> {
  const partition = log.committedTopics.table.named(name)?.partitions[0] as Partition;
  const values: string[] = [];
  const { nextOffset: limitOffset } = partition;
  for (let next = partition.lowestOffset; next < limitOffset;) {
    const options = { maxBytes: 3_000, limitOffset };
    const batches = await log.records.partition(partition).readBatches(next, options);
    for (const { offset, value } of batches.flatMap((batch) => decodeBatch(batch))) {
      assert.equal(offset, next++);
      values.push(new TextDecoder().decode(value ?? undefined));
    }
  }
  return values;
}

async function entriesOf(log: Log): Promise<Entry[]> {
  const entries: Entry[] = [];
  while (entries.length < log.lastIndex - log.entries.firstIndex + 1) {
    const from = log.entries.firstIndex + entries.length;
    entries.push(...(await log.entries.read(from, { maxBytes: 5_000 })));
  }
  return entries;
}

/** Without what a rewrite may change. */
const headerOf = (entry: Entry): object => ({ ...entry, payload: undefined });

const pad = (text: string): string => text.padEnd(1_000, ".");

/**
 * One topic that is kept, another with records that expire, and expired records of `default`, all in
 * the same segments.
 */
async function fill(log: Log): Promise<{ readonly kept: string[] }> {
  const [old, young, deleted] = ["kept", "expiring", "deleted"].map((name) =>
    createTopic(log, name),
  );
  const kept: string[] = [];
  for (let round = 0; round < 300; round++) {
    if (round % 50 === 0) {
      kept.push(`kept ${round}`);
      produce(log, [old as Partition], `kept ${round}`);
    }
    produce(log, [young as Partition], pad(`young ${round}`));
    if (round % 7 === 0) produce(log, [young as Partition, deleted as Partition], pad("both"));
    appendBatch(log, [pad(`default ${round}`)]);
    if (round % 10 === 0) await commit(log);
  }
  const { topicId, partition, nextOffset, appendedBytes } = young as Partition;
  const offset = nextOffset - 2;
  const removal = { topicId, partition, offset, removedBytes: appendedBytes - 2_000 };
  put(log, ENTRY_TYPE.removal, encodeRemovals([removal]));
  const change = { kind: "delete", topicId: deleted?.topicId as number } as const;
  put(log, ENTRY_TYPE.topic, encodeTopicChange(change));
  const start = { ...log.control.logStart, offset: log.nextOffset - 1 };
  put(log, ENTRY_TYPE.logStart, encodeLogStart(start, log.control.featureLevel));
  await commit(log);
  await log.retention.startAt(start);
  return { kept };
}

test("removed records give their space back, and everything else stays", async () => {
  const disk = new FaultDisk({ random: seededRandom(1) });
  await prepare(disk);
  const log = await openOn(disk, OPTIONS);
  const { kept } = await fill(log);
  const before = await entriesOf(log);
  const { sizeBytes } = log.entries;
  const topics = log.topics.encode();
  await log.retention.reclaim.run();
  assert.ok(
    log.entries.sizeBytes < 0.15 * sizeBytes,
    `${log.entries.sizeBytes} of ${sizeBytes} bytes`,
  );
  const check = async (found: Log): Promise<void> => {
    assert.deepEqual(await valuesOf(found, "kept"), kept);
    assert.deepEqual((await valuesOf(found, "expiring")).length, 2);
    const [last] = await found.records.readBatches(found.records.lowestOffset, {
      maxBytes: 1,
      limitOffset: found.entries.syncedOffset,
    });
    assert.equal(decodeBatch(last as Uint8Array).length, 1);
    assert.deepEqual((await entriesOf(found)).map(headerOf), before.map(headerOf));
    assert.deepEqual(found.topics.encode(), topics);
    assert.equal((await found.repairs.verify()).size, 0);
  };
  await check(log);
  await log.close();
  const again = await openOn(disk, OPTIONS);
  assert.equal(again.repairs.recovery.clean, true);
  await check(again);
  const killed = await openOn(disk.kill(), OPTIONS);
  await check(killed);
  assert.equal(killed.entries.sizeBytes, again.entries.sizeBytes);
});

test("a follower computes the same state from entries without removed records", async () => {
  const disk = new FaultDisk({ random: seededRandom(2) });
  await prepare(disk);
  const log = await openOn(disk, OPTIONS);
  const { kept } = await fill(log);
  await log.retention.reclaim.run();
  const other = new FaultDisk({ random: seededRandom(3) });
  await prepare(other);
  const follower = await openOn(other, { ...OPTIONS, segmentBytesMax: 9_000 });
  for (const entry of await entriesOf(log)) {
    assert.equal(follower.entries.conflictWith(entry), undefined);
    follower.append(entry);
    await follower.sync();
  }
  assert.deepEqual(follower.topics.encode(), log.topics.encode());
  // It has not learned yet that the records are removed.
  const partition = follower.topics.named("expiring")?.partitions[0] as Partition;
  const limitOffset = partition.nextOffset;
  await assert.rejects(
    follower.records.partition(partition).readBatches(0, { maxBytes: 1, limitOffset }),
    {
      code: "UNKNOWN_LOG",
    },
  );
  await assert.rejects(follower.records.readBatches(0, { maxBytes: 1, limitOffset: 3 }), {
    code: "OFFSET_OUT_OF_RANGE",
  });
  follower.setCommitIndex(follower.lastIndex);
  await follower.retention.startAt(follower.control.logStart);
  await follower.retention.reclaim.run();
  assert.deepEqual(await valuesOf(follower, "kept"), kept);
  assert.ok(
    follower.entries.sizeBytes < 1.5 * log.entries.sizeBytes,
    `${follower.entries.sizeBytes}, ${log.entries.sizeBytes}`,
  );
});

/** Begins to reclaim an erased record, and stops when the search opens the state of a segment. */
async function searching(seed: number) {
  const disk = new FaultDisk({ random: seededRandom(seed) });
  await prepare(disk);
  const log = await openOn(disk, OPTIONS);
  const people = createTopic(log, "people");
  while (log.entries.segmentCount < 4) {
    produce(log, [people], pad("secret"));
    await commit(log);
  }
  const erasure = { topicId: people.topicId, partition: 0, from: 0, to: 1 };
  put(log, ENTRY_TYPE.removal, encodeRemovals([], [erasure]));
  put(log, ENTRY_TYPE.topic, encodeTopicChange({ kind: "delete", topicId: people.topicId }));
  await commit(log);
  const hold = disk.hold({ kind: "open", path: ".side" });
  const reclaimed = log.retention.reclaim.run();
  const { path } = await hold.arrived;
  disk.onCall = (call) => {
    if (call.kind === "unlink" && call.path === path) setImmediate(() => hold.release());
  };
  return { disk, log, reclaimed };
}

test("retention can delete a segment during the search for erased records", async () => {
  const { log, reclaimed } = await searching(6);
  const trim = async (): Promise<void> => {
    const start = { ...log.control.logStart, index: log.lastIndex };
    while ((await log.retention.startAt(start)) > 0);
  };
  await Promise.all([reclaimed, trim()]);
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
});

test("a log can be replaced during the search for erased records", async () => {
  const { disk, log, reclaimed } = await searching(7);
  const state = {
    apply: () => undefined,
    encode: () => new Uint8Array(0),
    restore: () => undefined,
  };
  const marker = await log.entries.committed.stateAt(log.lastIndex + 1, state);
  // The old files are deleted then, and the log still lists them.
  const hold = disk.hold({ kind: "open", path: `0${marker.firstIndex}.log` });
  const reset = log.truncation.reset(marker);
  await hold.arrived;
  hold.release();
  await Promise.all([reset, reclaimed]);
  await log.retention.reclaim.run();
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
});

/** Changes one byte of the given text in the segments. */
async function damage(disk: FaultDisk, text: string): Promise<void> {
  for (const name of disk.medium.names(DIRECTORY).filter((each) => each.endsWith(".log"))) {
    const at = Buffer.from(disk.medium.bytes(`${DIRECTORY}/${name}`)).indexOf(text);
    if (at < 0) continue;
    const file = await disk.open(`${DIRECTORY}/${name}`, "write");
    await file.write(new Uint8Array(1), at);
    await file.close();
    return;
  }
  assert.fail(`no segment has "${text}"`);
}

function textOfSegments({ medium }: FaultDisk): string {
  const names = medium.names(DIRECTORY).filter((name) => name.endsWith(".log"));
  return names
    .map((name) => Buffer.from(medium.bytes(`${DIRECTORY}/${name}`)).toString("latin1"))
    .join("");
}

async function endSegment(log: Log): Promise<void> {
  for (const count = log.entries.segmentCount; log.entries.segmentCount === count;) {
    appendBatch(log, [pad("filler")]);
    await commit(log);
  }
}

test("records stay if the entry that created their topic is damaged", async (t) => {
  const disk = new FaultDisk({ random: seededRandom(4) });
  await prepare(disk);
  const log = await openOn(disk, OPTIONS);
  const known = createTopic(log, "known");
  const victim = createTopic(log, "victim");
  // A damaged segment is never rewritten, so the records must be in the next one.
  await endSegment(log);
  const values = Array.from({ length: 8 }, (_, n) => pad(`value ${n}`));
  for (const value of values) {
    produce(log, [victim], value);
    produce(log, [known], pad("expired"));
  }
  await commit(log);
  assert.equal(log.entries.segmentCount, 2);
  const left = disk.kill();
  await damage(left, "victim");
  // The state before the second segment has the topic too.
  const sides = left.medium.names(DIRECTORY).filter((name) => name.endsWith(".side"));
  const side = `${DIRECTORY}/${sides.toSorted().at(-1)}`;
  left.medium.flipBit(side, left.medium.bytes(side).length * 8 - 1);
  await using again = await openOn(left, OPTIONS);
  await again.startAsOf(again.lastIndex);
  await endSegment(again);
  const { table } = again.committedTopics;
  assert.equal(table.named("victim"), undefined, "the topic looks as if it were deleted");
  const missing = (): string[] => values.filter((value) => !textOfSegments(left).includes(value));
  const opened = t.mock.method(left, "open");
  const isRewritten = (): boolean =>
    opened.mock.calls.some(({ arguments: [path] }) => path.includes("rewrite"));
  await again.retention.reclaim.run();
  assert.deepEqual(missing(), []);
  assert.ok(!isRewritten(), "its records do not count as removed");

  // Now the segment is rewritten for the sake of the other topic.
  const removal = removalOfAll(table.named("known")?.partitions[0] ?? assert.fail());
  put(again, ENTRY_TYPE.removal, encodeRemovals([removal]));
  await commit(again);
  await again.retention.reclaim.run();
  assert.ok(isRewritten() && !textOfSegments(left).includes("expired"));
  assert.deepEqual(missing(), []);
});

test("damage in a log without topics does not change the format of its state", async () => {
  const disk = new FaultDisk({ random: seededRandom(5) });
  await prepare(disk);
  const log = await openOn(disk, OPTIONS);
  for (let i = 0; i < 10; i++) {
    appendBatch(log, [`value ${i}`]);
    await log.sync();
  }
  const left = disk.kill();
  await damage(left, "value 5");
  const again = await openOn(left, OPTIONS);
  assert.equal(again.repairs.recovery.damage.length, 1);
  await again.close();
  const sides = left.medium.names(DIRECTORY).filter((name) => name.endsWith(".side"));
  const side = decodeSide(left.medium.bytes(`${DIRECTORY}/${sides.toSorted().at(-1)}`));
  assert.equal(side?.state.length, 0);
});
