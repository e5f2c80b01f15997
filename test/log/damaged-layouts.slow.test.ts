/** The same data is damaged in the plain and the sorted layout, at every kind of position. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import type { FaultDisk } from "../../sim/disk/index.ts";
import { isSortedSegment } from "../../sim/replica/sorted-chunks.ts";
import { ENTRY_TYPE, seededRandom, SORTED_LEVEL } from "../../src/base/index.ts";
import { encodeRemovals, type EntrySource } from "../../src/storage/log/index.ts";
import { CHUNK_HEAD_BYTES } from "../../src/storage/log/sorted/chunk-format.ts";
import { entriesOf } from "../../src/storage/log/testing/tiered-log.ts";
import { BLOCK_BYTES, DEFAULT, history, type Layout, PATH } from "./damaged-layouts.ts";
import { partsOf, positionIn, recordsIn, Stored } from "./damaged-layouts.ts";

/** More seeds try more positions: `DAMAGE_SEEDS=20`. */
const SEEDS = Number(process.env["DAMAGE_SEEDS"] ?? 1);

interface Harm {
  readonly inflict: (disk: FaultDisk, position: number) => void;
  readonly rangeAt: (position: number) => [number, number];
}

const BIT: Harm = {
  inflict: ({ medium }, position) => medium.flipBit(PATH, 8 * position + (position % 8)),
  rangeAt: (position) => [position, position + 1],
};
const BLOCK: Harm = {
  inflict: ({ medium }, position) => medium.zeroBlock(PATH, Math.floor(position / BLOCK_BYTES)),
  rangeAt: (position) => [
    position - (position % BLOCK_BYTES),
    position - (position % BLOCK_BYTES) + BLOCK_BYTES,
  ],
};
const TRUNCATION: Harm = {
  inflict: ({ medium }, position) => medium.resize(PATH, position),
  rangeAt: (position) => [position, Infinity],
};
const TRUNCATION_WITHOUT_INDEX: Harm = {
  ...TRUNCATION,
  inflict: (disk, position) => {
    TRUNCATION.inflict(disk, position);
    disk.medium.remove(PATH.replace(/log$/, "index"));
  },
};
const HARMS = {
  "a flipped bit": BIT,
  "a zeroed block": BLOCK,
  "a truncation": TRUNCATION,
  "a truncation and a lost index": TRUNCATION_WITHOUT_INDEX,
};

/** Runs `check` for a position in each part of the sorted file. The plain file is damaged at the same positions. */
async function atEveryPart(check: (position: number) => Promise<void>): Promise<void> {
  const { parts } = await history();
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = seededRandom(seed);
    for (const [part, ranges] of Object.entries(parts)) {
      const position = positionIn(ranges, random);
      await check(position).catch((cause: unknown) => {
        throw new Error(`seed ${seed}: ${part}, at byte ${position}`, { cause });
      });
    }
  }
}

async function damaged(layout: Layout, harm: Harm, position: number): Promise<Stored> {
  const { files } = await history();
  return Stored.open(files[layout], (disk) => harm.inflict(disk, position));
}

/** A peer that sends a few entries at a time, and counts its requests. */
async function peer(entriesMax = 50): Promise<EntrySource & { requests: number }> {
  const { entries } = await history();
  const source = (fromIndex: number, toIndex: number) => {
    source.requests += 1;
    return Promise.resolve(entries.slice(fromIndex - 1, Math.min(toIndex, fromIndex + entriesMax)));
  };
  source.requests = 0;
  return source;
}

/** Deletes the lost records of named topics, and all before them, as the manual advises. */
async function deleteBefore(stored: Stored, lost: ReadonlySet<string>): Promise<void> {
  const { log } = stored;
  const ends = new Map<string, number>();
  for (const name of lost) {
    const [place = "", offset] = name.slice(1, -1).split(" ");
    ends.set(place, Math.max(ends.get(place) ?? 0, Number(offset) + 1));
  }
  assert.ok(!ends.has(DEFAULT));
  const removals = [...ends].map(([place, offset]) => {
    const { topicId, partition } = stored.partition(place) ?? assert.fail();
    return { topicId, partition, offset, removedBytes: 0 };
  });
  const { lastIndex, lastTerm: term, nextOffset: baseOffset, lastAppendedAt: appendedAt } = log;
  const header = { index: lastIndex + 1, term, baseOffset, appendedAt, recordCount: 0 };
  log.append({ ...header, type: ENTRY_TYPE.removal, payload: encodeRemovals(removals) });
  await log.sync();
  log.setCommitIndex(log.lastIndex);
}

for (const layout of ["plain", "sorted"] as const) {
  describe(`a ${layout} segment`, () => {
    for (const [name, harm] of Object.entries(HARMS)) {
      test(`with ${name} is repaired from a peer`, () =>
        atEveryPart(async (position) => {
          const stored = await damaged(layout, harm, position);
          await stored.log.repairs.verify();
          await stored.log.repairs.run(await peer(), Infinity);
          await stored.log.retention.reclaim.run();
          await stored.restart();
          assert.deepEqual([...(await stored.log.repairs.verify()).keys()], []);
          assert.ok(isSortedSegment(stored.disk.medium.bytes(PATH)));
          assert.deepEqual(await entriesOf(stored.log), (await history()).entries);
          await stored.log.close();
        }));

      test(`with ${name} has lost what verify lists${layout === "sorted" && harm.rangeAt(0)[1] < Infinity ? ", and only entries with bytes there" : ""}`, () =>
        atEveryPart(async (position) => {
          const stored = await damaged(layout, harm, position);
          const unreadable = await stored.unreadable();
          await stored.restart();
          assert.deepEqual(await stored.listedAsLost(), unreadable);
          assert.deepEqual(await stored.unreadable(), unreadable, "known damage costs no more");
          if (layout === "sorted") {
            const hit = recordsIn(await history(), harm.rangeAt(position));
            assert.deepEqual(
              [...unreadable].filter((record) => !hit.has(record)),
              [],
            );
          }
          await stored.log.close();
        }));
    }
  });
}

/** Every chunk of the file is intact, and has the copy of its metadata. */
async function assertProtected({ disk, log }: Stored): Promise<void> {
  const file = Buffer.from(disk.medium.bytes(PATH));
  const { head, trailer } = partsOf(file);
  const headAt = ([from]: readonly number[]) => file.subarray(from, (from ?? 0) + CHUNK_HEAD_BYTES);
  assert.deepEqual(trailer.map(headAt), head.map(headAt));
  assert.deepEqual([...(await log.repairs.verify()).keys()], []);
}

describe("a single server", () => {
  const METADATA = ["range fence", "head", "directory", "pieces"] as const;

  for (const layout of ["sorted", "unprotected"] as const) {
    test(`repairs a flipped bit in the metadata of a ${layout} chunk by itself`, async () => {
      const { parts } = await history();
      const random = seededRandom(1);
      const copies = layout === "sorted" ? (["copy", "places", "last fence"] as const) : [];
      for (const part of [...METADATA, ...copies]) {
        const stored = await damaged(layout, BIT, positionIn(parts[part], random));
        assert.deepEqual([...(await stored.unreadable())], [], part);
        assert.deepEqual([...(await stored.listedAsLost())], [], part);
        await stored.log.retention.reclaim.run();
        assert.deepEqual(stored.events, ["log.sorted-file-repaired"], part);
        await assertProtected(stored);
        await stored.log.close();
      }
    });
  }

  test("reports a sorted file that has lost only its last bytes", async () => {
    const { length } = (await history()).files.sorted.get(PATH) ?? assert.fail();
    const stored = await damaged("sorted", TRUNCATION, length - 5);
    assert.deepEqual([...(await stored.log.repairs.verify()).keys()], [PATH]);
    assert.deepEqual([...(await stored.listedAsLost())], []);
    await stored.log.close();
  });

  test("repairs a chunk whose whole metadata is gone", async () => {
    const { parts } = await history();
    for (const [at, [from]] of parts["range fence"].entries()) {
      const [, to] = parts.pieces[at] ?? assert.fail();
      const stored = await Stored.open((await history()).files.sorted, ({ medium }) =>
        medium.overwrite(PATH, from, new Uint8Array(to - from)),
      );
      assert.deepEqual([...(await stored.unreadable())], []);
      await stored.log.retention.reclaim.run();
      await stored.assertWhole();
      await stored.log.close();
    }
  });

  test("protects the chunks of release 0.7.0 once, without a warning or a higher level", async () => {
    const { files } = await history();
    const stored = await Stored.open(files.unprotected);
    await stored.assertWhole();
    // With these settings, nothing else would make the server look at so small a file.
    await stored.restart({ sortSegments: false, sortedChunkBytes: 8 * 2 ** 20 });
    await stored.log.retention.reclaim.run();
    await assertProtected(stored);
    assert.deepEqual([stored.events, stored.log.control.featureLevel], [[], SORTED_LEVEL]);
    await stored.restart();
    stored.disk.onCall = ({ kind, path }) => assert.ok(kind !== "rename", `${path} is rewritten`);
    await stored.log.retention.reclaim.run();
    stored.disk.onCall = undefined;
    await stored.log.close();
  });

  test("keeps the records of named topics if the pieces of release 0.7.0 are gone", async () => {
    const { files, parts } = await history();
    const [from, to] = parts.pieces[1] ?? assert.fail();
    const stored = await Stored.open(files.unprotected, ({ medium }) =>
      medium.overwrite(PATH, from, new Uint8Array(to - from)),
    );
    const lost = await stored.listedAsLost();
    assert.ok(lost.size > 0 && [...lost].every((record) => record.startsWith(`<${DEFAULT} `)));
    assert.deepEqual(await stored.unreadable(), lost);
    await stored.log.close();
  });

  test("keeps every readable record once the lost ones are deleted", async () => {
    const { parts } = await history();
    const [from, to] = parts.batches[4] ?? assert.fail();
    const stored = await damaged("sorted", BLOCK, (from + to) >> 1);
    const lost = await stored.listedAsLost();
    const hit = recordsIn(await history(), BLOCK.rangeAt((from + to) >> 1));
    assert.ok(lost.size > 0 && hit.size > 2 * lost.size, "damaged entries have readable batches");
    await stored.log.retention.reclaim.run();
    assert.deepEqual(stored.log.repairs.damagedFiles, [PATH]);
    await deleteBefore(stored, lost);
    await stored.log.retention.reclaim.run();
    await stored.restart();
    await stored.assertWhole();
    await stored.log.close();
  });
});

describe("a rewrite that meets damage", () => {
  function countCopies({ disk }: Stored): { count: number } {
    const copies = { count: 0 };
    disk.onCall = ({ kind, path }) => {
      if (kind === "open" && /0{19}1\.\d+\.log\..*tmp$/.test(path)) copies.count += 1;
    };
    return copies;
  }

  test("reports it, and sorts the segment only after the repair", async () => {
    const stored = await damaged("plain", BIT, 200_000);
    const copies = countCopies(stored);
    for (let passes = 0; passes < 3; passes++) await stored.log.retention.reclaim.run();
    assert.deepEqual([copies.count, stored.events], [1, ["log.damage-found"]]);
    assert.ok(await stored.log.repairs.run(await peer(), Infinity));
    await stored.log.retention.reclaim.run();
    assert.ok(isSortedSegment(stored.disk.medium.bytes(PATH)));
    await stored.log.close();
  });

  test("reports it, and erases a record only after the repair", async () => {
    const stored = await damaged(
      "sorted",
      BIT,
      ((await history()).parts.batches.at(-1)?.[0] ?? 0) + 99,
    );
    const { log, disk } = stored;
    const { topicId, partition } = stored.partition("a/0") ?? assert.fail();
    const { lastIndex, lastTerm: term, nextOffset: baseOffset, lastAppendedAt: appendedAt } = log;
    const header = { index: lastIndex + 1, term, baseOffset, appendedAt, recordCount: 0 };
    const payload = encodeRemovals([], [{ topicId, partition, from: 1, to: 2 }]);
    log.append({ ...header, type: ENTRY_TYPE.removal, payload });
    await log.sync();
    log.setCommitIndex(log.lastIndex);
    const copies = countCopies(stored);
    for (let passes = 0; passes < 3; passes++) await log.retention.reclaim.run();
    assert.deepEqual([copies.count, stored.events], [1, ["log.damage-found"]]);
    assert.ok(await log.repairs.run(await peer(), Infinity));
    await log.retention.reclaim.run();
    assert.ok(!Buffer.from(disk.medium.bytes(PATH)).includes("<a/0 1>"));
    await log.close();
  });
});

describe("a file that has lost its end", () => {
  test("keeps the size that it had after its sort", async () => {
    const intact = await Stored.open((await history()).files.sorted);
    const stored = await damaged("sorted", TRUNCATION, 100_000);
    assert.equal(stored.log.entries.sizeBytes, intact.log.entries.sizeBytes);
    await Promise.all([intact.log.close(), stored.log.close()]);
  });

  test("is repaired if its last entry is intact, but an earlier one is not", async () => {
    const { files, parts } = await history();
    const stored = await Stored.open(files.sorted, (disk) => {
      TRUNCATION.inflict(disk, disk.medium.bytes(PATH).length - 5);
      BIT.inflict(disk, positionIn(parts.batches, seededRandom(1)));
    });
    await stored.log.repairs.verify();
    assert.ok(await stored.log.repairs.run(await peer(), Infinity));
    await stored.assertWhole();
    await stored.log.close();
  });
});

test("the scattered entries of a damaged chunk are fetched with one request", async () => {
  const { parts } = await history();
  const stored = await damaged(
    "sorted",
    BLOCK,
    positionIn(parts.batches.slice(2, 5), seededRandom(1)),
  );
  await stored.log.repairs.verify();
  assert.ok(stored.log.repairs.damage.length > 3);
  const source = await peer(Infinity);
  assert.ok(await stored.log.repairs.run(source, Infinity));
  assert.equal(source.requests, 1);
  await stored.assertWhole();
  await stored.log.close();
});
