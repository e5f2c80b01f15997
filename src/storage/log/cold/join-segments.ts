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
   * The salt (see `SideHead.salt`) to use for the cold segments. It is taken from the joining server's existing empty
   * log, because a pack that begins at index 1 overwrites that log's `.side` file. The salt must stay the same, so that
   * the empty log can still be opened if the join is interrupted.
   */
  readonly salt: Uint8Array;
}

/**
 * Creates a cold segment for each pack by writing its `.side` and index files, and then writes `cold.list`. Each pack
 * supersedes any previously received packs that begin at or after its own first index.
 *
 * The segments become part of the log only when it begins to install the Raft snapshot (prefix marker) for
 * `installIndex`. If the server crashes before that, recovery deletes their files. The log therefore gets either all of
 * these segments or none.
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
    // A cold segment with batches of internal topics needs a local `.kept` file. The entries have not been downloaded,
    // so it is unknown whether this segment has such batches. Setting `keptBytes` to 1 makes `Tiering` expect the file,
    // find it missing, and rebuild it from the archive.
    const sizes = isLost ? { indexBytes: 0, keptBytes: 0 } : { indexBytes, keptBytes: 1 };
    rows.push({ head: headOnly(head), sizeBytes, ...sizes, termRuns });
  }
  await writeColdList(where, { installIndex, rows });
  return rows;
}

/**
 * Builds a placeholder for lost packs. Its indexes list no batches, and record that any of the lost entries may have
 * aborted a transaction.
 *
 * The Raft terms of the lost entries are unknown, so all of them are given the term T of the last lost entry. This is
 * safe for Raft's log matching. If a follower has an entry of term T at one of these indexes, that entry came from T's
 * leader. The same leader wrote the last lost entry, so the two logs really do match up to that index.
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
