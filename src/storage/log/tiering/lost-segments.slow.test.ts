/** Entries that the archive has lost, and their copies from other replicas. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DIRECTORY } from "../../../../test/log/workload.ts";
import { until } from "../../../../test/support/until.ts";
import { ENTRY_TYPE, ProglogError, SPARSE_LEVEL } from "#base";
import type { Entry } from "#base";
import { encodeRemovals } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import {
  assertEvicted,
  crashesIn,
  evicted,
  hasText,
  open,
  overlapping,
  type Range,
  removeBefore,
  SEGMENT_BYTES,
} from "../testing/evicted-log.ts";
import {
  commit,
  contentOf,
  type MemoryArchive,
  put,
  recordsOf,
  settle,
  TOPICS,
} from "../testing/tiered-log.ts";
import type { OtherReplicas } from "./lost-segments.ts";

/** What readers get without these entries. The internal topic stays on the disk. */
function withLost(content: string[][], { entries }: MemoryArchive, from: number, to: number) {
  const lost = Buffer.concat(entries.slice(from - 1, to).map(({ payload }) => payload));
  return content.map((values, at) =>
    values.map((value) => (at < 3 && lost.includes(value) ? "lost" : value)),
  );
}

test("a lost pack costs exactly its offsets, until it is back", async () => {
  const { log, clock, source, content, segments } = await evicted();
  source.lost = { from: 27, to: 55 };
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 55));
  assert.equal(log.tiering.status.lostSegments, overlapping(segments, source.lost).length);
  assert.deepEqual(log.repairs.damage, []);
  source.lost = { from: 0, to: 0 };
  clock.advance(limits.lostRetryMs);
  await until(() => log.tiering.status.lostSegments === 0);
  assert.deepEqual(await contentOf(log), content);
});

test("a lost pack raises no alert once retention has removed its records", async () => {
  const { log, source, segments } = await evicted();
  source.lost = { from: 5, to: 9 };
  const lost = overlapping(segments, source.lost);
  await contentOf(log);
  assert.equal(log.tiering.status.lostSegments, lost.length);
  await removeBefore(log, source, (lost.at(-1) as Range).to + 1);
  assert.equal(log.tiering.status.lostSegments, 0);
});

/**
 * Other replicas, of which `b` has the entries of the archive from `first` on, and returns one for each request.
 * With `isOneDown`, it is unknown whether another one has earlier entries.
 */
function peersOf(log: Log, { entries }: MemoryArchive) {
  const peers = { first: 0, isOneDown: false, asked: new Set<number>(), onAsked: (): unknown => 0 };
  const read: OtherReplicas["read"] = ({ from, to }) => {
    const index = Math.max(from, peers.first);
    if (peers.isOneDown && index > from) {
      return Promise.reject(new ProglogError("UNAVAILABLE", "no answer"));
    }
    peers.asked.add(from);
    peers.onAsked();
    return Promise.resolve(
      index < to ? { server: "b", entries: [entries[index - 1] as Entry] } : undefined,
    );
  };
  log.tiering.copyLostFrom({ exist: () => true, haveLeader: () => true, read });
  return peers;
}

test("a log copies what the archive has lost from other replicas, without a reader and across crashes", async () => {
  const { disk, clock, log, source, content, segments } = await evicted(20);
  const [first] = segments;
  const lost = { from: 1, to: first.to - 1 };
  Object.assign(source, { lost, knowsLoss: true, coveredEnd: 0 });
  const peers = peersOf(log, source);
  for (const crashed of await crashesIn(disk, () => settle(log))) {
    await using again = await open(crashed, source);
    peersOf(again, source);
    await settle(again);
    assert.equal(again.tiering.awaitsOthers, false);
    assert.deepEqual(await contentOf(again), content);
  }
  assert.deepEqual(peers.asked, new Set(Array.from({ length: lost.to }, (_, at) => at + 1)));
  // It has fetched no segment that was not lost.
  assertEvicted(disk, segments, [first]);

  // The leader has uploaded the entries again. The log must not copy them after each eviction.
  Object.assign(source, { lost: { from: 0, to: 0 }, knowsLoss: false, coveredEnd: Infinity });
  await settle(log);
  // A new copy stays for some time, although the archive covers it.
  assertEvicted(disk, segments, [first]);
  source.missing = () => Promise.reject(new ProglogError("UNAVAILABLE", "no answer"));
  clock.advance(limits.copyKeptMs);
  await settle(log);
  assertEvicted(disk, segments);
  assert.deepEqual(await contentOf(log), content);
});

test("a loss is final only when the other replicas have answered, and they are asked again later", async () => {
  const { log, clock, source, content } = await evicted();
  const peers = Object.assign(peersOf(log, source), { isOneDown: true, first: Infinity });
  await settle(log);
  assert.equal(log.tiering.awaitsOthers, false);
  Object.assign(source, { lost: { from: 27, to: 30 }, coveredEnd: 0 });
  await assert.rejects(contentOf(log), { code: "UNAVAILABLE" });
  await settle(log);
  assert.equal(log.tiering.awaitsOthers, true);

  peers.isOneDown = false;
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 30));
  peers.first = 29;
  clock.advance(limits.lostPollMs);
  await settle(log);
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 28));
});

test("a replica with a part of the lost entries serves them and is named, until the rest is back", async () => {
  const { log, clock, source, content, reasons, segments } = await evicted();
  // Four entries of one segment are lost, and the replica has the last two.
  const { from } = segments[1];
  const firstHeld = from + 2;
  const to = from + 3;
  Object.assign(source, { lost: { from, to }, knowsLoss: true, coveredEnd: 0 });
  peersOf(log, source).first = firstHeld;
  await settle(log);
  // One survey for a salvage reads the rest of the segment.
  clock.advance(limits.tieringRetryMs);
  await settle(log);
  const { fetchedBytes } = log.tiering.status;
  clock.advance(limits.tieringRetryMs);
  await settle(log);
  assert.equal(log.tiering.status.fetchedBytes, fetchedBytes, "it repeats a copy that must fail");
  assert.match(String(reasons.at(-1)), /Keep b's disk/);
  assert.equal(log.tiering.awaitsOthers, false);
  assert.deepEqual(await contentOf(log), withLost(content, source, from, firstHeld - 1));

  source.lost = { from: firstHeld, to };
  for (let round = 0; round < 2; round++) {
    clock.advance(limits.lostPollMs);
    await settle(log);
  }
  assert.equal(log.tiering.isCold(from, to), false);
  assert.deepEqual(await contentOf(log), content);
});

test("a loss that cannot be confirmed any more becomes UNAVAILABLE", async () => {
  const { log, clock, source, content } = await evicted();
  source.lost = { from: 27, to: 30 };
  const peers = Object.assign(peersOf(log, source), { first: Infinity });
  assert.deepEqual(await contentOf(log), withLost(content, source, 27, 30));
  peers.isOneDown = true;
  clock.advance(limits.lossFinalMs);
  await settle(log);
  clock.advance(limits.lostRetryMs);
  await assert.rejects(contentOf(log), { code: "UNAVAILABLE" });
});

test("entries that are uploaded and evicted while the other replicas are asked do not count as lost", async () => {
  const { log, source, content } = await evicted();
  source.lost = { from: 27, to: 30 };
  const onAsked = () => (source.lost = { from: 0, to: 0 });
  Object.assign(peersOf(log, source), { first: Infinity, onAsked });
  assert.deepEqual(await contentOf(log), content);
});

test("no record counts as lost if the other replicas lack only what retention has removed", async () => {
  const { log, clock, source } = await evicted();
  const { first } = source;
  await removeBefore(log, source, 10);
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  clock.advance(limits.fetchedIdleMs);
  Object.assign(source, { first, lost: { from: 1, to: 16 }, knowsLoss: true, coveredEnd: 0 });
  peersOf(log, source).first = 10;
  await settle(log);
  assert.deepEqual(await contentOf(log), content);
});

/** The archive has deleted the pack in which the first segment begins, and has lost the next. A replica has that one. */
async function withoutFirstPacks() {
  const { log, clock, source, segments } = await evicted();
  const [first] = segments;
  await removeBefore(log, source, 10);
  await log.retention.startAt(log.control.logStart);
  const content = await contentOf(log);
  clock.advance(limits.fetchedIdleMs);
  Object.assign(source, { lost: { from: 10, to: first.to }, knowsLoss: true, coveredEnd: 0 });
  const peers = Object.assign(peersOf(log, source), { first: 10 });
  const retry = async (): Promise<void> => {
    // With a `localBytes` of 0, a step rejects if its download fails.
    await settle(log).catch((error: unknown) => assert.match(String(error), /first pack/));
    clock.advance(limits.tieringRetryMs);
  };
  const allowSparse = (): Promise<void> => {
    put(log, ENTRY_TYPE.featureLevel, new Uint8Array([SPARSE_LEVEL, 0, 0, 0]));
    return commit(log);
  };
  return { log, source, first, content, peers, retry, allowSparse };
}

for (const localBytes of [1, 0]) {
  test(`the first segment is recovered although the state at its new start is lost, with a limit of ${localBytes}`, async () => {
    const { log, source, first, content, peers, retry, allowSparse } = await withoutFirstPacks();
    await allowSparse();
    log.tiering.start({ source, localBytes });
    for (let round = 0; round < 3; round++) await retry();
    assert.equal(log.tiering.isCold(first.from, first.to), false);
    peers.first = Infinity;
    assert.deepEqual(await contentOf(log), content);
  });
}

test("such a first segment is not downloaded again until the log has the feature level", async () => {
  const { log, first, retry, allowSparse } = await withoutFirstPacks();
  for (let round = 0; round < 2; round++) await retry();
  const { fetchedBytes } = log.tiering.status;
  await retry();
  assert.equal(log.tiering.status.fetchedBytes, fetchedBytes);
  await allowSparse();
  await retry();
  assert.equal(log.tiering.isCold(first.from, first.to), false);
});

test("a segment that waits for a silent replica does not delay the copy of another one", async () => {
  const { disk, log, source, segments } = await evicted();
  const [waiting, other] = segments;
  Object.assign(source, { lost: { from: 1, to: other.to }, knowsLoss: true, coveredEnd: 0 });
  Object.assign(peersOf(log, source), { isOneDown: true, first: waiting.to });
  await settle(log);
  assertEvicted(disk, segments, [other]);
});

test("a copy that fails in a damaged pack does not make readers skip the rest of it", async () => {
  const { log, source, content } = await evicted();
  source.lost = { from: 27, to: 55 };
  log.tiering.start({ source, localBytes: 0 });
  await assert.rejects(settle(log), { code: "DATA_LOSS" });
  source.lost = { from: 0, to: 0 };
  const changed = (await contentOf(log)).flat().filter((value) => !content.flat().includes(value));
  assert.deepEqual(changed, ["lost"]);
});

test("a read from another replica returns no content that this log has erased", async () => {
  const { log, source } = await evicted();
  const erasures = TOPICS.map((topic) => recordsOf(log, topic)).map(
    ({ topicId, highWatermark }) => ({ topicId, partition: 0, from: 1, to: highWatermark }),
  );
  put(log, ENTRY_TYPE.removal, encodeRemovals([], erasures));
  await commit(log);
  source.lost = { from: 1, to: 55 };
  const peers = peersOf(log, source);
  assert.deepEqual(
    (await contentOf(log)).flat().filter(Boolean),
    TOPICS.map((topic) => `<${topic} 0>`),
  );
  assert.ok(peers.asked.has(20));
});

test("a copy from other replicas has no erased content, and leaves room for appends", async () => {
  const { disk, clock, log, source } = await evicted();
  const { topicId, highWatermark: to } = recordsOf(log, "busy");
  put(log, ENTRY_TYPE.removal, encodeRemovals([], [{ topicId, partition: 0, from: 1, to }]));
  await commit(log);
  await log.retention.reclaim.run();
  Object.assign(source, { lost: { from: 1, to: 20 }, knowsLoss: true, coveredEnd: 0 });
  peersOf(log, source);
  disk.capacityBytes = 2 ** 30;
  // Too little for the copy and the spare segments together.
  const roomBytes = (limits.spareSegmentsMin + 0.5) * SEGMENT_BYTES;
  disk.capacityBytes -= (await disk.free(DIRECTORY)) - log.space.reserveBytes - roomBytes;
  await settle(log);
  assert.ok(log.tiering.awaitsOthers && !hasText(disk, "<busy 0>"));
  disk.capacityBytes = 2 ** 30;
  clock.advance(limits.tieringRetryMs);
  await settle(log);
  assert.ok(hasText(disk, "<busy 0>") && !hasText(disk, "<busy 1>"));
});
