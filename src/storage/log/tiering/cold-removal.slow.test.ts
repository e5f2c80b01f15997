/** Erasures, retention and markers that affect cold segments. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ColdRead, ENTRY_TYPE, GROUPS_TOPIC } from "#base";
import { encodeRemovals } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import {
  crashesIn,
  evicted,
  filesOf,
  hasText,
  open,
  type Range,
  removeBefore,
} from "../testing/evicted-log.ts";
import {
  commit,
  contentOf,
  entriesOf,
  put,
  recordsOf,
  settle,
  TOPICS,
} from "../testing/tiered-log.ts";

test("an erasure renews only the .kept file that has its record", async () => {
  const { disk, log } = await evicted();
  const { topicId } = recordsOf(log, GROUPS_TOPIC);
  put(log, ENTRY_TYPE.removal, encodeRemovals([], [{ topicId, partition: 0, from: 3, to: 4 }]));
  await commit(log);
  let renewed = 0;
  disk.onCall = ({ kind, path }) => {
    if (kind === "rename" && path.endsWith(".kept.tmp")) renewed += 1;
  };
  await settle(log);
  assert.deepEqual([renewed, hasText(disk, `<${GROUPS_TOPIC} 3>`)], [1, false]);
});

test("cleanup downloads nothing and finds no damage, and erased content is in no read and no file", async () => {
  const { disk, log, source } = await evicted();
  const erasures = TOPICS.map((topic) => recordsOf(log, topic)).map(
    ({ topicId, highWatermark }) => ({ topicId, partition: 0, from: 1, to: highWatermark }),
  );
  put(log, ENTRY_TYPE.removal, encodeRemovals([], erasures));
  await commit(log);
  await log.retention.reclaim.run();
  assert.equal(
    log.retention.reclaimStatus.pendingErasures,
    erasures.length,
    "the archive was not asked yet",
  );
  await log.tiering.step();
  assert.equal(log.retention.reclaimStatus.pendingErasures, 1, "the .kept files have content");
  await settle(log);
  assert.equal(log.retention.reclaimStatus.pendingErasures, 0);
  assert.equal((await log.repairs.verify()).size, 0);
  await assert.rejects(log.records.readBatches(0, { maxBytes: 100, limitOffset: 1 }), ColdRead);
  assert.equal(log.tiering.status.fetches, 0);
  const isClean = (): boolean => TOPICS.every((topic) => !hasText(disk, `<${topic} 3`));
  assert.ok(isClean());
  assert.deepEqual(
    (await contentOf(log)).flat().filter(Boolean),
    TOPICS.map((topic) => `<${topic} 0>`),
  );
  log.tiering.start({ source, localBytes: 0 });
  await settle(log);
  assert.ok(isClean() && hasText(disk, "<busy 0>"));
});

test("retention deletes cold segments safely, and a follower then gets entries from the archive's start", async () => {
  const { disk, log, clock, source, segments } = await evicted();
  const { from } = segments[2] as Range;
  const inside = from + 3;
  await removeBefore(log, source, inside);
  const crashes = await crashesIn(disk, async () => {
    while ((await log.retention.startAt(log.control.logStart)) > 0);
  });
  const content = await contentOf(log);
  for (const crashed of crashes) {
    assert.deepEqual(await contentOf(await open(crashed, source)), content);
  }
  assert.equal(log.entries.firstIndex, from);
  clock.advance(limits.fetchedIdleMs);
  assert.equal((await entriesOf(log))[0]?.index, inside);
  assert.equal((await log.entries.prefixMarker())?.firstIndex, inside);
});

test("a marker replaces cold segments, also after a crash", async () => {
  const { disk, log, source, content } = await evicted(16);
  const marker = { ...source.first, firstIndex: 500 };
  for (const crashed of await crashesIn(disk, () => log.truncation.reset(marker))) {
    await using again = await open(crashed, source);
    if (again.entries.firstIndex === 1) assert.deepEqual(await contentOf(again), content);
    else assert.deepEqual([again.entries.firstIndex, filesOf(crashed).length], [500, 3]);
  }
});
