/** The check of a new file collects its indexes and its coverage chunk by chunk. No boundary may change them. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { below, concatBytes, encodeBatch, ENTRY_TYPE, seededRandom } from "#base";
import type { Entry, Random } from "#base";
import { frameBytes } from "../format/entry.ts";
import { skipBetween } from "../format/skip-entry.ts";
import { encodeParts } from "../format/topic-entry.ts";
import { Coverage } from "./coverage.ts";
import { Indexes } from "../segment/indexes.ts";
import { cursorAfter } from "../segment/scan.ts";

const IDS = [0, 2, 3].map((topicId) => ({ topicId, partition: topicId === 3 ? 1 : 0 }));
const ENTRIES = 60;

/** Chunks of entries with their positions. Partitions have gaps, and some skips are lost. */
function randomChunks(random: Random): [Entry, number][][] {
  const chunks: [Entry, number][][] = [[]];
  const nextOffsets = IDS.map(() => 0);
  let cursor = { index: 1, offset: 0, term: 1, appendedAt: 0 };
  for (let count = 0, position = 0; count < ENTRIES; count++) {
    const { index, offset } = cursor;
    const term = cursor.term + Number(below(random, 20) === 0);
    const at = below(random, IDS.length + 1);
    const id = IDS[at];
    let entry: Entry;
    if (id === undefined) {
      const cause = { requiredCommitIndex: below(random, 100), isLost: below(random, 3) === 0 };
      entry = skipBetween(cursor, { ...cursor, index: index + 2, term }, cause);
    } else {
      const baseOffset = (nextOffsets[at] as number) + Number(below(random, 8) === 0);
      nextOffsets[at] = baseOffset + 1;
      const value = new Uint8Array(below(random, 2_000));
      const batch = encodeBatch([{ value }], { nowMs: 1, baseOffset });
      const head = { index, term, baseOffset: offset, appendedAt: count };
      const payload = encodeParts([{ ...id, batch }]);
      entry =
        at === 0
          ? { ...head, type: ENTRY_TYPE.records, recordCount: 1, payload: batch }
          : { ...head, type: ENTRY_TYPE.topicRecords, recordCount: 0, payload };
    }
    if (below(random, 5) === 0) chunks.push([]);
    chunks.at(-1)?.push([entry, position]);
    position += frameBytes(entry.payload.length);
    cursor = cursorAfter(entry);
  }
  return chunks.filter((chunk) => chunk.length > 0);
}

async function filesOf({ offsets, times, parts }: Indexes): Promise<unknown[]> {
  const pages: Uint8Array[] = [];
  await parts?.write({ write: (bytes) => Promise.resolve(void pages.push(bytes)) }, 0);
  return [offsets.encode(0), offsets.hasSkips, times.encode(0), concatBytes(pages)];
}

test("indexes that are built in chunks equal those that are built at once", async () => {
  for (let seed = 1; seed <= 30; seed++) {
    const whole = new Indexes(1);
    const joined = new Indexes(1);
    for (const chunk of randomChunks(seededRandom(seed))) {
      const position = chunk[0]?.[1] ?? assert.fail();
      const part = Indexes.after(joined.endAt(position));
      for (const [entry, at] of chunk) for (const each of [whole, part]) each.note(entry, at);
      await joined.addRows(part.rowsFrom(position));
    }
    assert.deepEqual(await filesOf(joined), await filesOf(whole), `seed ${seed}`);
  }
});

test("a coverage that is joined from chunks proves the same ranges", async () => {
  const provenBy = (coverage: Coverage) =>
    IDS.flatMap((id) => coverage.gapsIn({ ...id, from: 0, to: ENTRIES }));
  for (let seed = 1; seed <= 30; seed++) {
    const whole = new Coverage();
    const joined = new Coverage();
    for (const chunk of randomChunks(seededRandom(seed))) {
      const part = new Coverage();
      for (const [entry] of chunk) for (const each of [whole, part]) each.add(entry);
      await joined.addRows(part.rows());
      assert.deepEqual(provenBy(joined), provenBy(whole), `seed ${seed}`);
    }
  }
});
