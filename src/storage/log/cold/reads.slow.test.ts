import assert from "node:assert/strict";
import { test } from "node:test";
import { ColdRead } from "#base";
import { ManualClock } from "../../../../test/log/manual-clock.ts";
import { newLog } from "../../../../test/log/sparse-rig.ts";
import { hasParts, partsIn } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import {
  entriesOf,
  fill,
  MemoryArchive,
  recordsOf,
  settle,
  valuesOf,
} from "../testing/tiered-log.ts";

test("further passes over a small partition in many cold segments read no index file", async () => {
  const { disk, log } = await newLog({ clock: new ManualClock(), segmentBytesMax: 24_000 });
  await fill(log, 1_200);
  log.retention.reclaim.start();
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await settle(log);
  assert.ok(log.tiering.status.coldSegments > limits.openSegmentsMax);
  const values = await valuesOf(log, "rare");
  let calls = 0;
  disk.onCall = ({ path }) => {
    const index = Number(/(\d+)\.(index|time|parts)$/.exec(path)?.[1]);
    if (log.tiering.isCold(index, index)) calls += 1;
  };
  assert.deepEqual(await valuesOf(log, "rare"), values);
  assert.equal(calls, 0);
  await log.close();
});

test("a cold read names the term of its batch, unless the term changes nearby", async () => {
  const { log } = await newLog({ clock: new ManualClock(), segmentBytesMax: 24_000 });
  await fill(log, 200);
  const busy = recordsOf(log, "busy");
  const terms = (await entriesOf(log))
    .filter((entry) => hasParts(entry.type) && [...partsIn(entry)][0]?.topicId === busy.topicId)
    .map(({ term }) => term);
  log.retention.reclaim.start();
  log.tiering.start({ source: await MemoryArchive.of(log), localBytes: 1 });
  await settle(log);
  const counts = { named: 0, unnamed: 0 };
  for (const [offset, term] of terms.entries()) {
    const read = busy.readBatches(offset, { maxBytes: 1, limitOffset: terms.length });
    const result = await read.catch((error: unknown) => error);
    if (!(result instanceof ColdRead)) continue;
    assert.equal(result.leaderEpoch ?? term, term, `offset ${offset}`);
    counts[result.leaderEpoch === undefined ? "unnamed" : "named"] += 1;
  }
  assert.ok(counts.named > 0 && counts.unnamed > 0, JSON.stringify(counts));
  await log.close();
});
