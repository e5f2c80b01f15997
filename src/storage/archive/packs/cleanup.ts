/** Finds the packs with erased or removed records, and rewrites them. */
import { assert, DEFAULT_TOPIC_ID, type Entry, hasCode, isEmptiedBatch } from "#base";
import {
  batchesOf,
  comparePartitions,
  copyEntry,
  Coverage,
  encodeFrames,
  Erasures,
  flagsOfTable,
  fractionBelow,
  Proof,
  ReplayedState,
  topicBytesBetween,
  TopicRows,
  topicsIn,
} from "#storage/log";
import type {
  Erasure,
  Frames,
  KnownErasure,
  PrefixMarker,
  Proven,
  Removed,
  SideState,
} from "#storage/log";
import { inParallel } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import { isFrozen } from "../stores/object-store.ts";
import { chunkBytesLike, PackBuilder } from "./pack.ts";
import type { Pack } from "./pack.ts";
import { hidesStateAfter, isSparse } from "./row.ts";
import type { Row } from "./row.ts";
import { PackSpool, type SpoolOptions } from "./spool.ts";
import {
  type ReadAccess,
  readCopiedRanges,
  readObject,
  readSide,
  readSideAfter,
} from "./stored.ts";

/**
 * Computes the log state (topics, log start and configuration) after entry `index`, by replaying at most one pack and
 * the tail objects up to that entry.
 *
 * `rows` lists packs followed by tail objects, and must contain the entry. The entry must not be in the middle of a
 * sparse pack (see `hidesStateAfter`). To also compute the producer table, which belongs to the layer above the log,
 * pass an empty one as `above`.
 */
export async function stateAfter(
  access: ReadAccess,
  rows: readonly Row[],
  index: number,
  above?: SideState,
): Promise<ReplayedState> {
  const first = rows.findLastIndex(
    ({ kind, before }) => kind === "pack" && before.index <= index + 1,
  );
  assert(first >= 0, "a pack begins at or before the entry");
  const pack = rows[first] as Row;
  assert(!hidesStateAfter(pack, index), "a sparse pack has no state between its ends");
  const isPassed = isSparse(pack) && pack.before.index <= index;
  const state = new ReplayedState(await (isPassed ? readSideAfter : readSide)(access, pack), above);
  const frames = ({ entries }: Frames): void => {
    for (const entry of entries) {
      // Do not apply an entry twice: the first tail object can overlap the last pack.
      if (entry.index === state.cursor.index && entry.index <= index) state.apply(entry);
    }
  };
  for (const row of rows.slice(isPassed ? first + 1 : first)) {
    if (state.cursor.index > index) break;
    await readObject(access, row, { frames });
  }
  assert(state.cursor.index === index + 1, "the objects have the entry");
  return state;
}

/**
 * Caches the lookup table built from each array of erasures. One cleaner pass rewrites many packs with the same array,
 * which can contain thousands of erasures.
 */
const tables = new WeakMap<readonly KnownErasure[], Erasures>();

export function erasureTable(erasures: Iterable<KnownErasure>): Erasures {
  const table = new Erasures();
  for (const erasure of erasures) table.add(erasure);
  return table;
}

/**
 * Maps each pack that may contain erased records to the erasures that affect it, in pack order. Downloads only pack
 * metadata, not entries.
 */
export async function packsWithErased(
  access: ReadAccess,
  packs: readonly Row[],
  erasures: readonly KnownErasure[],
): Promise<Map<Row, readonly KnownErasure[]>> {
  const originals = await originalsIn(access, packs, erasures);
  const inPartitions = byPartition(erasures);
  const copied = await inParallel(packs, (row) => erasuresInCopies(access, row, inPartitions));
  const found = new Map<Row, readonly KnownErasure[]>();
  for (const [at, row] of packs.entries()) {
    const own = originals.get(row)?.map(({ erasure }) => erasure) ?? [];
    const all = new Set([...own, ...(copied[at] ?? [])]);
    if (all.size > 0) found.set(row, [...all]);
  }
  return found;
}

/** The erasures of one partition. `from` and `to` span all their offsets, and `index` is their highest entry index. */
interface PartitionErasures extends KnownErasure {
  readonly all: readonly KnownErasure[];
}

function byPartition(erasures: readonly KnownErasure[]): PartitionErasures[] {
  const groups: KnownErasure[][] = [];
  for (const erasure of erasures.toSorted(comparePartitions)) {
    const last = groups.at(-1);
    if (last?.[0] !== undefined && comparePartitions(last[0], erasure) === 0) last.push(erasure);
    else groups.push([erasure]);
  }
  return groups.map((all) => {
    const whole = all.reduce((a, b) => ({
      ...a,
      from: Math.min(a.from, b.from),
      to: Math.max(a.to, b.to),
      index: Math.max(a.index, b.index),
    }));
    return { ...whole, all };
  });
}

/** Returns the erasures that may affect this pack because compaction copied the erased records into it. */
async function erasuresInCopies(
  access: ReadAccess,
  row: Row,
  inPartitions: readonly PartitionErasures[],
): Promise<readonly KnownErasure[]> {
  if (row.sectionBytes.copies === 0) return [];
  // Ignore erasures that were appended before this pack. Compaction does not copy erased records, so it cannot have
  // copied the affected records into this pack.
  const isSought = ({ topicId, index }: KnownErasure): boolean =>
    topicId !== DEFAULT_TOPIC_ID && topicId < row.after.index && index > row.before.index;
  if (!inPartitions.some(isSought)) return [];
  const copied = await readCopiedRanges(access, row).catch(undefinedIfUnreadable);
  const isCopied = (erasure: KnownErasure): boolean =>
    isSought(erasure) && copied?.overlaps(erasure, erasure) !== false;
  return inPartitions.filter(isCopied).flatMap(({ all }) => all.filter(isCopied));
}

/** A subrange of the offsets in `erasure`. `originalsIn` splits ranges as it narrows down which packs contain them. */
export interface ErasurePart extends Erasure {
  readonly erasure: KnownErasure;
}

/**
 * Finds the packs to which the erased records may originally have been written, ignoring copies made by compaction.
 *
 * All erasures share one binary search over the packs' start offsets. Each step splits the offset ranges at the middle
 * pack and passes each half only its own part. This excludes a pack with no records in the range, even if the packs on
 * both sides of it have some.
 */
export async function originalsIn(
  access: ReadAccess,
  packs: readonly Row[],
  erasures: readonly KnownErasure[],
): Promise<Map<Row, readonly ErasurePart[]>> {
  const found = new Map<Row, readonly ErasurePart[]>();
  const whole = erasures.map((erasure): ErasurePart => ({ ...erasure, erasure }));
  for (let spans = [{ from: 0, to: packs.length, parts: whole }]; spans.length > 0;) {
    const halves = await inParallel(spans, async ({ from, to, parts }) => {
      const first = packs[from];
      if (first === undefined) return [];
      // Ignore erasures that were appended before these packs, because an erasure affects only earlier records.
      const sought = parts.filter(({ erasure }) => erasure.index > first.before.index);
      if (sought.length === 0) return [];
      if (to - from === 1) {
        found.set(first, sought);
        return [];
      }
      const middle = (from + to) >>> 1;
      const { earlier, later } = await divide(access, packs[middle] as Row, sought);
      return [
        { from, to: middle, parts: earlier },
        { from: middle, to, parts: later },
      ];
    });
    spans = halves.flat();
  }
  return found;
}

/** Returns the erasures that may affect records written before the pack `row`. */
export async function erasuresBefore(
  access: ReadAccess,
  row: Row,
  erasures: readonly KnownErasure[],
): Promise<KnownErasure[]> {
  const whole = erasures.map((erasure) => ({ ...erasure, erasure }));
  return (await divide(access, row, whole)).earlier.map(({ erasure }) => erasure);
}

/**
 * Splits each offset range at the offset where the pack `row` begins in that partition. Lower offsets go to `earlier`,
 * and the rest to `later`. If the pack's start offset is unknown, the whole range goes to both.
 */
async function divide(
  access: ReadAccess,
  row: Row,
  parts: readonly ErasurePart[],
): Promise<{ readonly earlier: ErasurePart[]; readonly later: ErasurePart[] }> {
  const earlier: ErasurePart[] = [];
  const later: ErasurePart[] = [];
  let topics: Promise<TopicRows | undefined> | undefined;
  const offsetOf = async (erasure: KnownErasure): Promise<number | undefined> => {
    if (erasure.topicId === DEFAULT_TOPIC_ID) return row.before.offset;
    if (erasure.topicId >= row.before.index) return 0;
    if (erasure.index <= row.before.index) return erasure.to;
    topics ??= reliableTopicsBefore(access, row);
    return (await topics)?.find(erasure)?.nextOffset;
  };
  for (const part of parts) {
    const offset = await offsetOf(part.erasure);
    if (offset === undefined) {
      for (const half of [earlier, later]) half.push(part);
    } else if (part.to <= offset) {
      earlier.push(part);
    } else if (part.from >= offset) {
      later.push(part);
    } else {
      earlier.push({ ...part, to: offset });
      later.push({ ...part, from: offset });
    }
  }
  return { earlier, later };
}

/**
 * Reads the topic state as of the start of a pack. Returns undefined if that state is unreadable, or is unreliable
 * because the server skipped damaged entries while computing it.
 */
export async function reliableTopicsBefore(
  access: ReadAccess,
  row: Row,
): Promise<TopicRows | undefined> {
  const side = await readSide(access, row).catch(undefinedIfUnreadable);
  if (side === undefined) return undefined;
  const topics = topicsIn(side.state);
  return flagsOfTable(topics).isIncomplete ? undefined : new TopicRows(topics);
}

/**
 * A `catch` handler that returns undefined if a pack is damaged or in an offline storage class, and rethrows other
 * errors. This keeps one unreadable pack from stopping the cleanup of the other packs.
 */
export function undefinedIfUnreadable(error: unknown): undefined {
  if (!isFrozen(error)) undefinedIfDamaged(error);
}

/** A `catch` handler that returns undefined for `DATA_LOSS`, and rethrows other errors. */
export function undefinedIfDamaged(error: unknown): undefined {
  if (hasCode(error, "DATA_LOSS")) return undefined;
  throw error;
}

/**
 * Yields the packs that would shrink by about half or more if they were rewritten without the records that `state`
 * marks as removed.
 *
 * The estimate compares the topic state at the start of a pack with that at the start of the next pack. This costs one
 * request per pack, and a pack is omitted if either state is unreadable. Packs below the log start are omitted too,
 * because they can simply be deleted.
 */
export async function* packsWithRemoved(
  access: ReadAccess,
  packs: readonly Row[],
  state: ReplayedState,
): AsyncGenerator<Row, void, undefined> {
  const { topics, lowestOffset } = removedIn(state);
  let known: { readonly row: Row; readonly topics: TopicRows | undefined } | undefined;
  const topicsBefore = async (row: Row): Promise<TopicRows | undefined> => {
    if (known?.row !== row) {
      const side = await readSide(access, row).catch(undefinedIfUnreadable);
      known = { row, topics: side && new TopicRows(topicsIn(side.state)) };
    }
    return known.topics;
  };
  for (const [at, row] of packs.entries()) {
    const next = packs[at + 1];
    if (row.after.index > state.cursor.index || topics.isIncomplete) return;
    if (next?.before.index !== row.after.index) continue;
    if (row.after.index <= state.control.logStart.index) continue;
    const removedFraction = fractionBelow(lowestOffset, row.before.offset, row.after.offset);
    const removableBytesMax = row.batchBytes - row.defaultBytes * (1 - removedFraction);
    const wantedBytes = row.sectionBytes.log * limits.rewrittenFractionMin;
    if (removableBytesMax < wantedBytes) continue;
    const before = await topicsBefore(row);
    const after = await topicsBefore(next);
    if (before === undefined || after === undefined) continue;
    const { keptBytes } = await topicBytesBetween(before, after, topics);
    if (removableBytesMax - keptBytes >= wantedBytes) yield row;
  }
}

export function removedIn({ topics, control }: ReplayedState): Removed {
  return { topics, lowestOffset: control.logStart.offset };
}

export interface RewriteOptions {
  readonly erasures: readonly KnownErasure[];
  /**
   * A log state from the end of the pack or later. The rewrite drops the records that this state marks as removed. If
   * it drops any, the pack's `requiredCommitIndex` is raised to the state's last index.
   */
  readonly removed?: ReplayedState | undefined;
  /** Whether to build the replacement even if no entry changes. */
  readonly isForced?: boolean | undefined;
  /** Throttles the rewrite. Awaited after each step, with the number of bytes that the step processed. */
  readonly pause?: ((bytes: number) => Promise<void>) | undefined;
}

/**
 * Builds a replacement for a pack, without its erased and removed records. Returns undefined if nothing would change.
 * Throws `ProofFailed` if the output fails the safety check (`Proof`), and `UNSUPPORTED_COMPRESSION` if a batch cannot
 * be re-encoded to drop some of its records.
 */
export function rewritePack(
  access: ReadAccess & SpoolOptions,
  row: Row,
  options: RewriteOptions,
): Promise<Proven<Pack> | undefined> {
  return PackSpool.with(access, (spool) => rewriteInto(spool, access, row, options));
}

async function rewriteInto(
  spool: PackSpool,
  access: ReadAccess,
  row: Row,
  options: RewriteOptions,
): Promise<Proven<Pack> | undefined> {
  const { removed, pause } = options;
  // `removed` must be a state from the end of the pack or later. An older state would not contain the topics created
  // within the pack, so their records would be dropped as if the topics had been deleted.
  assert((removed?.cursor.index ?? Infinity) >= row.after.index, "the state is after the pack");
  const erasures = tables.get(options.erasures) ?? erasureTable(options.erasures);
  tables.set(options.erasures, erasures);
  const rules = { removed: removed && removedIn(removed), erasures, requiredErasures: erasures };
  const proof = new Proof(rules.removed);
  const written = new Coverage();
  const found = { hasDropped: false, isChanged: options.isForced === true };
  let builder: PackBuilder | undefined;
  const side = async (start: PrefixMarker): Promise<void> => {
    builder = await PackBuilder.after(start, { sortedChunkBytes: chunkBytesLike([row]) });
  };
  const frames = async (step: Frames): Promise<void> => {
    const entries: Entry[] = [];
    for (const entry of step.entries) {
      proof.source.add(entry);
      const copying = copyEntry(entry, rules);
      const kept = copying instanceof Promise ? await copying : copying;
      written.add(kept);
      found.hasDropped ||= kept !== entry && emptiedCount(kept) > emptiedCount(entry);
      found.isChanged ||= kept !== entry && Buffer.compare(kept.payload, entry.payload) !== 0;
      entries.push(kept);
    }
    const rewritten = encodeFrames(entries);
    builder?.add(rewritten);
    await spool.add(rewritten.bytes);
    await pause?.(step.bytes.length);
  };
  let end: PrefixMarker | undefined;
  await readObject(access, row, { side, frames, after: (marker) => void (end = marker) });
  assert(builder !== undefined, "only packs are rewritten");
  if (!found.isChanged) return undefined;
  const removalIndex = found.hasDropped ? (removed?.cursor.index ?? 0) - 1 : 0;
  const requiredCommitIndex = Math.max(row.requiredCommitIndex, removalIndex);
  return proof.check(await builder.finishSpooled(requiredCommitIndex, spool, end), written);
}

function emptiedCount(entry: Entry): number {
  return batchesOf(entry).filter(({ batch }) => isEmptiedBatch(batch)).length;
}
