/** Writes the cold segments with which the log of a joining or restored server begins. */
import { assert, concatBytes, ProglogError } from "#base";
import { directoryError, isDiskError, isDiskFull } from "../disk/disk-errors.ts";
import type { ColdRow } from "../format/cold-list.ts";
import { encodeSide, markerAt, SIDE_HEAD_BYTES } from "../format/side-file.ts";
import { Indexes } from "../segment/indexes.ts";
import { PartsIndex } from "../segment/parts-index.ts";
import { INDEX_FILES, segmentPath, writeWhole } from "../segment/segment-files.ts";
import { headOnly } from "../segment/segment.ts";
import { linkTo, type LogDirectory, writeColdList } from "./list-file.ts";
import type { ColdPack, ColdPacks, LostPack } from "./source.ts";

interface Stage {
  /** The first index after the prefix marker (the state snapshot) that the log is about to install. */
  readonly installIndex: number;
  /**
   * The salt of the empty log that the server has before it joins. The cold segments reuse it, because a pack that
   * begins at index 1 overwrites that log's `.side` file, and the log must still open if the join is interrupted.
   */
  readonly salt: Uint8Array;
}

/**
 * Creates a cold segment for each pack by writing its `.side` and index files, and then writes `cold.list`. A pack
 * replaces previously staged packs that begin at or after its first index.
 *
 * The files take effect only when the log begins to install the prefix marker (the state snapshot) for `installIndex`.
 * After an earlier crash, recovery deletes them, so the log gets either all of these segments or none.
 */
export async function stageCold(
  where: LogDirectory,
  packs: ColdPacks,
  stage: Stage,
): Promise<ColdRow[]> {
  try {
    return await writeCold(where, packs, stage);
  } catch (cause) {
    if (!isDiskFull(cause)) {
      throw isDiskError(cause) ? directoryError(where.directory, cause) : cause;
    }
    const message = `there is not enough disk space in ${where.directory} for the indexes of the archived data: use a larger disk`;
    throw new ProglogError("RESOURCE_EXHAUSTED", message, { cause });
  }
}

async function writeCold(
  where: LogDirectory,
  packs: ColdPacks,
  { installIndex, salt }: Stage,
): Promise<ColdRow[]> {
  const rows: ColdRow[] = [];
  for await (const pack of packs) {
    const isLost = "next" in pack;
    const { side, sizeBytes, index, time, parts } = isLost ? await standInFor(pack) : pack;
    const indexes = Indexes.decode({ index, time }, side.previousTerm, sizeBytes);
    assert(indexes !== undefined, "the archive has checked the indexes");
    // If the archive merged packs during this download, the current pack can overlap packs that are already staged.
    // Remove the overlapped packs from `rows`. Their files can stay for now, because recovery deletes the files of cold
    // segments that are not in `cold.list`.
    while ((rows.at(-1)?.head.firstIndex ?? 0) >= side.firstIndex) rows.pop();
    const head = { ...side, salt, ...linkTo(rows.at(-1)) };
    // If the archive has lost the log state before this pack, `side` is only a placeholder. Write just the header of
    // the `.side` file, so that the file counts as damaged and no reader or follower receives the placeholder.
    const sideBytes = pack.side === undefined ? SIDE_HEAD_BYTES : undefined;
    const files = { side: encodeSide(head).subarray(0, sideBytes), index, time, parts };
    let indexBytes = 0;
    for (const extension of [...INDEX_FILES, "side"] as const) {
      const path = segmentPath(where.directory, side.firstIndex, extension);
      await writeWhole(where.disk, path, files[extension]);
      indexBytes += files[extension].length;
    }
    const termRuns = indexes.offsets.termRuns();
    // A cold segment needs a local `.kept` file if it has batches of internal topics, which is unknown without its
    // entries. Setting `keptBytes` to 1 makes that file look lost, so `Tiering` rebuilds it from the archive.
    const sizes = isLost ? { indexBytes: 0, keptBytes: 0 } : { indexBytes, keptBytes: 1 };
    rows.push({ head: headOnly(head), sizeBytes, ...sizes, termRuns });
  }
  await writeColdList(where, { installIndex, rows });
  return rows;
}

/**
 * Builds a placeholder for lost packs. The placeholder's indexes list no batches. They also record that any of the lost
 * entries may have aborted a transaction.
 *
 * The Raft terms of the lost entries are unknown, so every entry is given the last entry's term. This cannot cause a
 * false log match. If a follower has an entry of that term at one of these indexes, that entry came from the leader
 * that wrote the last entry, so the logs match up to that index.
 */
async function standInFor({ start, side, next, sizeBytes }: LostPack): Promise<ColdPack> {
  const { offsets, times } = new Indexes(start.term);
  offsets.add({
    index: start.index,
    baseOffset: start.offset,
    position: 0,
    term: next.previousTerm,
  });
  const parts = new PartsIndex();
  parts.aborted.noteDamage([{ fromIndex: start.index, toIndex: next.firstIndex - 1, position: 0 }]);
  const chunks: Uint8Array[] = [];
  await parts.write({ write: (chunk) => Promise.resolve(void chunks.push(chunk)) }, sizeBytes);
  return {
    side: side ?? markerAt(start, next, start.index - 1, next.state),
    sizeBytes,
    index: offsets.encode(sizeBytes),
    time: times.encode(sizeBytes),
    parts: concatBytes(chunks),
  };
}
