/**
 * Merges neighbouring packs into one sparse pack, as a log merges its segments (`storage/log/sparse/merge.ts`). It
 * finds the live entries through the indexes of the packs, and downloads little else. It therefore uses the same safety
 * check (`Proof`): the states around the inputs say which offsets they have, and the bytes of the result must have all
 * live ones.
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

/** A pack and its successor, which together provide the state after the pack. */
export interface Neighbours {
  readonly row: Row;
  /**
   * The following pack, which begins with the state after `row`. A sparse pack stores that state itself, so a gap may
   * follow it.
   */
  readonly next: Row;
}

export interface MergeInput extends Neighbours {
  /** A hint: if false, most packs are merged without any request. The safety check (`Proof`) does not rely on it. */
  readonly mayHaveLive: boolean;
}

export interface MergedPack {
  readonly pack: Proven<Pack>;
  readonly states: readonly [before: PrefixMarker, after: PrefixMarker];
}

/** Reads the states before and after packs. It caches the last state, with which the next pack begins. */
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
    // The offsets of an incomplete state are guessed, so the proof cannot use them.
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
 * The entries of consecutive packs that have live records in `state`, as one pack. `pause` is called after
 * each download with its size. Throws `ProofFailed`, and `DATA_LOSS` if a part that it needs is damaged.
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
  // With an earlier state, topics created in the inputs would count as deleted, and records that the inputs no longer
  // have would count as live.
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
      `the packs from ${keyOf(first)} onwards have invalid indexes: ${why}`,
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
