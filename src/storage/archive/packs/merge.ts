/**
 * Merges adjacent packs into one sparse pack, in the same way that a log merges segments
 * (`storage/log/sparse/merge.ts`).
 *
 * The merge uses the packs' indexes to locate the entries with live records, and downloads little else, so a wrong
 * index could silently drop records. The same safety check as for segments (`Proof`) prevents that. It derives the
 * expected live offsets from the log states before and after the input packs, and verifies that the output contains
 * them all.
 */
import { assert, ProglogError } from "#base";
import {
  Coverage,
  flagsOfTable,
  FrameReader,
  liveEntries,
  liveRanges,
  Proof,
  SparseWriter,
  TopicRows,
  topicsIn,
} from "#storage/log";
import type { LogSpan, PrefixMarker, Proven, ReplayedState } from "#storage/log";
import * as limits from "../limits.ts";
import { removedIn } from "./cleanup.ts";
import { PackSegment } from "./pack-segment.ts";
import { chunkBytesLike, PackBuilder } from "./pack.ts";
import type { Pack } from "./pack.ts";
import { isSparse, keyOf } from "./row.ts";
import type { Row } from "./row.ts";
import { PackSpool, type SpoolOptions } from "./spool.ts";
import { damagedObject, readSide, readSideAfter } from "./stored.ts";
import type { ReadAccess } from "./stored.ts";

/** A pack together with its successor. `Boundaries.after` needs both to read the log state at the end of `row`. */
export interface Neighbours {
  readonly row: Row;
  /**
   * The next pack in the catalog. The log state stored at its start is used as the state after `row`, so there must be
   * no gap between the two packs. The exception is a sparse `row`, which stores its own final state.
   */
  readonly next: Row;
}

export interface MergeInput extends Neighbours {
  /**
   * False if the pack is known to have no live records, so that the merge can usually avoid reading it. This is only an
   * optimisation: the safety check (`Proof`) does not rely on it.
   */
  readonly mayHaveLive: boolean;
}

export interface MergedPack {
  readonly pack: Proven<Pack>;
  readonly states: readonly [before: PrefixMarker, after: PrefixMarker];
}

/**
 * Reads the log state at the start or end of a pack. The most recently read state is cached, because the state at the
 * end of one pack is also the state at the start of the next.
 */
export class Boundaries {
  readonly #access: ReadAccess;
  #last: PrefixMarker | undefined;

  constructor(access: ReadAccess) {
    this.#access = access;
  }

  before(row: Row): Promise<PrefixMarker> {
    return this.#at(row.before.index, row, readSide);
  }

  after({ row, next }: Neighbours): Promise<PrefixMarker> {
    const { index } = row.after;
    return isSparse(row) ? this.#at(index, row, readSideAfter) : this.#at(index, next, readSide);
  }

  async around(pack: Neighbours): Promise<LogSpan> {
    const before = await this.before(pack.row);
    return spanOf(pack.row, before, await this.after(pack));
  }

  async #at(index: number, row: Row, read: typeof readSide): Promise<PrefixMarker> {
    if (this.#last?.firstIndex === index) return this.#last;
    const marker = await read(this.#access, row);
    assert(marker.firstIndex === index, "a dense pack is merged only if another one continues it");
    // A state is incomplete if it was computed without some damaged entries. Its offsets are then guesses, so the
    // merge's safety check (`Proof`) cannot rely on them.
    if (flagsOfTable(topicsIn(marker.state)).isIncomplete) {
      throw damagedObject(this.#access.store, keyOf(row), "its stored log state is incomplete");
    }
    return (this.#last = marker);
  }
}

export function spanOf(
  { before: start, after: end }: Pick<Row, "before" | "after">,
  before: PrefixMarker,
  after: PrefixMarker,
): LogSpan {
  const first = topicsIn(before.state);
  const last = topicsIn(after.state);
  return { start, end, before: new TopicRows(first), after: new TopicRows(last) };
}

/**
 * Merges consecutive packs into one, keeping only the entries whose records are still live in `state`. `pause` is
 * called with the size of each download. Throws `ProofFailed` if the output fails the safety check, and `DATA_LOSS` if
 * a required part of an input pack is damaged.
 */
export function mergePacks(
  access: ReadAccess & SpoolOptions,
  inputs: readonly MergeInput[],
  state: ReplayedState,
  pause?: (bytes: number) => Promise<void>,
): Promise<MergedPack | "too-large"> {
  return PackSpool.with(access, (spool) => mergeInto(spool, access, inputs, state, pause));
}

async function mergeInto(
  spool: PackSpool,
  access: ReadAccess,
  inputs: readonly MergeInput[],
  state: ReplayedState,
  pause?: (bytes: number) => Promise<void>,
): Promise<MergedPack | "too-large"> {
  const first = (inputs[0] as MergeInput).row;
  const last = inputs.at(-1) as MergeInput;
  const index = state.cursor.index - 1;
  // `state` must be newer than the input packs, and include every removal already applied to them. An older state would
  // treat topics created within the packs as deleted, and would expect records that the packs no longer contain.
  const isLater = ({ row }: MergeInput): boolean =>
    Math.max(row.after.index, row.requiredCommitIndex) <= index;
  assert(inputs.every(isLater), "the state is after the inputs, and has all their removals");
  const boundaries = new Boundaries(access);
  const start = await boundaries.before(first);
  const sortedChunkBytes = chunkBytesLike(inputs.map(({ row }) => row));
  const builder = await PackBuilder.after(start, { sortedChunkBytes });
  const decoder = new FrameReader(first.before, (why) => {
    return new ProglogError(
      "DATA_LOSS",
      `the archive objects from ${keyOf(first)} onwards have invalid indexes: ${why}`,
    );
  });
  const coverage = new Coverage();
  const write = (bytes: Uint8Array): Promise<void> => {
    for (const frames of decoder.take(bytes)) {
      builder.add(frames);
      for (const entry of frames.entries) coverage.add(entry);
    }
    return spool.add(bytes);
  };
  const removed = removedIn(state);
  const proof = new Proof(removed);
  const sink = { write, writeFences: () => Promise.resolve() };
  const writer = new SparseWriter(sink, first.before, { index }, removed);
  for (const input of inputs) {
    const pack = new PackSegment(access, input.row);
    await writer.enter(pack);
    if (!input.mayHaveLive && !input.row.hasLost) continue;
    const ranges = await liveRanges(await boundaries.around(input), removed);
    for await (const entries of liveEntries(pack, ranges, proof.source, limits.readBytesMax)) {
      await writer.take(entries);
      if (builder.entries.logBytes > limits.packBytesMax) return "too-large";
      await pause?.(entries.reduce((sum, { payload }) => sum + payload.length, 0));
    }
  }
  await writer.end(last.row.after);
  const end = await boundaries.after(last);
  const span = spanOf({ before: first.before, after: last.row.after }, start, end);
  const result = await builder.finishSpooled(index, spool, end);
  const pack = await proof.check(result, coverage, { ranges: await liveRanges(span, removed) });
  return { pack, states: [start, end] };
}
