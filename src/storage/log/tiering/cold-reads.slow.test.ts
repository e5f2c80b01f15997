/** Reads of evicted segments, and what they download. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { GROUPS_TOPIC, withFetches } from "#base";
import * as limits from "../limits.ts";
import type { Log } from "../log.ts";
import { archived, evicted, open } from "../testing/evicted-log.ts";
import {
  contentOf,
  entriesOf,
  recordsOf,
  settle,
  TOPICS,
  valuesOf,
} from "../testing/tiered-log.ts";

test("cold segments give the same records, entries, terms and offsets by time", async () => {
  const { disk, log, source, content } = await archived();
  const answersOf = async (each: Log): Promise<unknown[]> => {
    const answers: unknown[] = [
      await each.entries.termRuns(),
      each.entries.sizeBytes > 80_000,
      each.entries.firstIndex,
    ];
    for (const topic of TOPICS) {
      for (let timeMs = 0; timeMs <= each.lastIndex + 1; timeMs += 9) {
        answers.push(await withFetches(() => recordsOf(each, topic).offsetAtTime(timeMs)));
      }
    }
    return answers;
  };
  const answers = await answersOf(log);
  await settle(log);
  assert.deepEqual(await contentOf(log), content);
  await log.close();
  await using again = await open(disk, source);
  assert.equal(
    again.tiering.status.coldSegments,
    again.entries.segmentCount - limits.unevictedSegmentsMin,
  );
  assert.deepEqual(await answersOf(again), answers);
  assert.deepEqual(await contentOf(again), content);
  assert.deepEqual(await entriesOf(again), source.entries);
});

test("what a reader has got stays intact when the fetched entries are freed", async () => {
  const { log, clock, source } = await evicted();
  const read = (topic: string) =>
    withFetches(() => recordsOf(log, topic).readBatches(0, { maxBytes: 1, limitOffset: 1 }));
  const entries = await entriesOf(log);
  const batches = await Promise.all(TOPICS.map(read));
  clock.advance(limits.fetchedIdleMs);
  assert.deepEqual(entries, source.entries);
  for (const [at, topic] of TOPICS.entries()) {
    assert.ok(Buffer.concat(batches[at] ?? []).includes(`<${topic} 0>`), topic);
  }
});

test("other work runs between reads of fetched entries", async () => {
  const { log } = await evicted();
  await contentOf(log);
  let turns = 0;
  setImmediate(() => (turns += 1));
  await log.records.readBatches(0, { maxBytes: 1, limitOffset: 1 });
  assert.equal(turns, 1);
});

test("with the store down, internal topics and recent times are answered, and cold reads are UNAVAILABLE", async () => {
  const { log, source, content } = await evicted();
  source.isDown = true;
  assert.deepEqual(await valuesOf(log, GROUPS_TOPIC), content[3]);
  assert.equal(await recordsOf(log, "busy").offsetAtTime(log.lastIndex - 2), 39);
  for (const topic of ["default", "busy"]) {
    await assert.rejects(valuesOf(log, topic), { code: "UNAVAILABLE" });
  }
  source.isDown = false;
  assert.deepEqual(await contentOf(log), content);
});

test("a replica that is behind the archive answers UNAVAILABLE", async () => {
  for (const isPackDeleted of [false, true]) {
    const { log, source } = await evicted();
    if (isPackDeleted) source.first = { ...source.first, firstIndex: 12 };
    else source.requiredCommitIndex = log.lastIndex + 1;
    for (const topic of ["default", "busy"]) {
      await assert.rejects(valuesOf(log, topic), { code: "UNAVAILABLE" });
    }
  }
});

test("a rare topic downloads a small part, and a replay each entry once, in large requests", async () => {
  const { log, clock, content } = await evicted(210, 60_000, 4_000_000);
  assert.deepEqual(await valuesOf(log, "rare"), content[2]);
  const rare = log.tiering.status;
  assert.ok(rare.fetchedBytes < rare.coldBytes / 30, `${rare.fetchedBytes} bytes`);
  clock.advance(limits.fetchedIdleMs);
  assert.deepEqual(await valuesOf(log, "busy"), content[1]);
  const { fetchedBytes, fetches, coldBytes } = log.tiering.status;
  assert.ok(fetchedBytes - rare.fetchedBytes <= coldBytes);
  assert.ok(fetches - rare.fetches < 20, `${fetches - rare.fetches} requests`);
});
