/**
 * Initialises the log of a joining or restored server without downloading the old entries. Each pack becomes a cold
 * segment, whose entries stay in the archive, so only the pack's log state and indexes are downloaded.
 * `storage/log/cold/join-segments.ts` writes the segment files.
 */
import { hasCode } from "#base";
import { cursorOfMarker, Indexes, markerAt } from "#storage/log";
import type {
  ColdPack,
  Cursor,
  Log,
  LostPack,
  PrefixMarker,
  ReplayedState,
  SideState,
} from "#storage/log";
import { commandPorts } from "../catalog/catalog.ts";
import { inParallel, withListing } from "../catalog/view.ts";
import type { ArchiveView } from "../catalog/view.ts";
import * as limits from "../limits.ts";
import { stateAfter } from "../packs/cleanup.ts";
import { keyOf, type Row } from "../packs/row.ts";
import { damagedObject, readIndexes, readSide } from "../packs/stored.ts";
import { isOvertaken, overtaken, Reading } from "../restore/reading.ts";
import type { ReadOptions } from "../restore/reading.ts";
import { isFrozen } from "../stores/object-store.ts";

/**
 * Calls `read` with the pack that currently covers the same index range as the given one. The writer may have rewritten
 * the pack, which keeps its range but changes its key and its index sections. Throws if no pack has that range any
 * more, for example after a merge.
 */
function current<T>(
  reading: Reading,
  { before, after }: Row,
  read: (access: Reading, row: Row) => Promise<T>,
): Promise<T> {
  return reading.run(() => {
    const row = reading.chain.with(before.index)?.row;
    if (row?.before.index === before.index && row.after.index === after.index) {
      return read(reading, row);
    }
    throw overtaken(reading.store);
  });
}

async function coldPackOf(reading: Reading, row: Row): Promise<ColdPack> {
  const side = await readSide(reading, row);
  const sizeBytes = row.sectionBytes.log;
  const { index, time, parts } = await readIndexes(reading, row);
  if (Indexes.decode({ index, time }, side.previousTerm, sizeBytes) === undefined) {
    throw damagedObject(reading.store, keyOf(row), "its index is invalid");
  }
  return { side, sizeBytes, index, time, parts };
}

/** The pack into which this pack was merged, if the current view of the archive shows one. */
function mergedWith({ chain }: Reading, { before, after }: Row): Row | undefined {
  const row = chain.with(before.index)?.row;
  if (row === undefined || row.after.index < after.index) return undefined;
  return row.before.index < before.index || row.after.index > after.index ? row : undefined;
}

/** Why a pack cannot be read: it is missing or damaged (`lost`), or it is in an offline storage class (`frozen`). */
export type Unreadable = "lost" | "frozen";

/** Classifies a caught error, and rethrows it unless the pack is lost or frozen. */
export function whyUnreadable(error: unknown): Unreadable {
  if (isFrozen(error)) return "frozen";
  if (hasCode(error, "DATA_LOSS")) return "lost";
  throw error;
}

export interface ColdHistory {
  /** The log to fill, which must be new. */
  readonly log: Log;
  /** The packs in index order. The entries in a gap between them are lost. */
  readonly packs: readonly Row[];
  /** Whether the entries between the log start and the first pack are lost too. */
  readonly lacksFirst?: boolean | undefined;
  /** The log state after the last of `packs`. */
  readonly marker: PrefixMarker;
  /** Creates an empty producer table (the log's `SideState`), into which entries can be replayed. */
  readonly newState: () => SideState;
  /** Maps the first entry index of each pack that is already known to be unreadable to the reason. */
  readonly known?: ReadonlyMap<number, Unreadable> | undefined;
  /** Called when reading a pack fails. Return the reason to skip the pack, or throw to abort `resetCold`. */
  readonly passes: (error: unknown) => Unreadable;
  readonly onPassed?: ((passed: Passed) => void) | undefined;
}

/** A range of unreadable entries that `resetCold` has skipped, with the log states before and after the range. */
export interface Passed extends Omit<LostPack, "sizeBytes"> {
  readonly stretches: readonly Stretch[];
}

/** Consecutive entries that are unreadable for the same reason. */
export interface Stretch {
  readonly why: Unreadable;
  readonly start: Cursor;
  readonly end: Cursor;
  /** The unreadable packs in this range. Empty if the catalog lists no pack for these entries. */
  readonly rows: readonly Row[];
}

/**
 * Splits the unreadable entries from `start` to `end` into ranges that are either all lost or all frozen (in an offline
 * storage class). The two kinds must not share a segment. Readers skip a whole segment if any of its entries are lost,
 * so they would also skip the frozen entries, which are recoverable.
 */
function stretchesOf(
  start: Cursor,
  unread: readonly { readonly row: Row; readonly why: Unreadable }[],
  end: Cursor,
): Stretch[] {
  const stretches: (Omit<Stretch, "end" | "rows"> & { end: Cursor; rows: Row[] })[] = [];
  const extend = (why: Unreadable, to: Cursor, rows: Row[]): void => {
    const last = stretches.at(-1);
    const from = last?.end ?? start;
    if (to.index <= from.index) return;
    if (last?.why === why) {
      last.end = to;
      last.rows.push(...rows);
    } else {
      stretches.push({ why, start: from, end: to, rows });
    }
  };
  for (const { row, why } of unread) {
    extend("lost", row.before, []);
    extend(why, row.after, [row]);
  }
  extend("lost", end, []);
  return stretches;
}

/** Computes the log state after a pack by replaying the pack's entries. */
async function sideAfter(reading: Reading, row: Row, above: SideState): Promise<PrefixMarker> {
  const replay = (access: Reading, listed: Row): Promise<ReplayedState> =>
    stateAfter(access, [listed], listed.after.index - 1, above);
  return (await current(reading, row, replay)).marker();
}

/** Reads the log state before the first entry of a pack. */
export function sideBefore(reading: Reading, row: Row): Promise<PrefixMarker> {
  return current(reading, row, readSide);
}

/**
 * Creates one cold segment per pack, downloading only the pack's initial log state and its indexes. Entries in missing
 * or unreadable packs get a placeholder segment without indexes. The log downloads such a segment in full once its
 * entries are available from the archive or another replica.
 */
export async function resetCold(reading: Reading, history: ColdHistory): Promise<void> {
  const { log, packs, marker, newState, known, passes, onPassed, lacksFirst = false } = history;
  const { index, offset } = marker.logStart;
  const first = packs[0]?.before ?? cursorOfMarker(marker);
  // If a catalog rebuild has dropped the first pack, begin at the log start. The term and timestamp at that position
  // are no longer stored anywhere in the archive, so use 0 for both.
  const beginning = lacksFirst ? { index, offset, term: 0, appendedAt: 0 } : first;
  const unread: { readonly row: Row; readonly why: Unreadable }[] = [];
  let previous: Row | undefined;
  const sideOf = async ({ start, rows: [row] }: Stretch): Promise<PrefixMarker | undefined> => {
    if (start.index === 1) return log.entries.prefixMarker();
    if (previous?.after.index === start.index) return sideAfter(reading, previous, newState());
    return row?.before.index === start.index ? sideBefore(reading, row) : undefined;
  };
  async function* standIns(next: PrefixMarker): AsyncGenerator<LostPack> {
    const from = previous?.after ?? beginning;
    const stretches = stretchesOf(from, unread.splice(0), cursorOfMarker(next));
    for (const stretch of stretches) {
      const { start, end, rows } = stretch;
      const side = await sideOf(stretch).catch((error: unknown) => void whyUnreadable(error));
      const sizeBytes = rows.reduce((sum, row) => sum + row.sectionBytes.log, 1);
      if (stretch === stretches[0]) onPassed?.({ start, side, next, stretches });
      yield { start, side, next: markerAt(end, next, end.index - 1, next.state), sizeBytes };
    }
  }
  const read = async (row: Row): Promise<ColdPack | Unreadable | "merged"> =>
    known?.get(row.before.index) ??
    current(reading, row, coldPackOf).catch((error: unknown) =>
      mergedWith(reading, row) === undefined ? passes(error) : "merged",
    );
  /**
   * Replaces each pack in `rows` that has meanwhile been merged with the result of that merge. The first returned pack
   * may therefore overlap entries that have already been processed.
   */
  const afterMerges = (rows: readonly Row[]): Row[] => {
    const merged = [...new Set(rows.map((row) => mergedWith(reading, row) ?? row))];
    if ((merged.at(-1) as Row).after.index > marker.firstIndex) throw overtaken(reading.store);
    while ((unread.at(-1)?.row.after.index ?? 0) > (merged[0] as Row).before.index) unread.pop();
    return merged;
  };
  async function* segments(): AsyncGenerator<ColdPack | LostPack> {
    for (let left = [...packs], rereads = 0; left.length > 0;) {
      for (const pack of await inParallel(left.slice(0, limits.catalogReadsMax), read)) {
        if (pack === "merged") {
          if (rereads++ === limits.rereadsMax) throw overtaken(reading.store);
          left = afterMerges(left);
          break;
        }
        const row = left.shift() as Row;
        rereads = 0;
        if (typeof pack === "string") {
          unread.push({ row, why: pack });
        } else {
          yield* standIns(pack.side);
          yield pack;
          previous = row;
        }
      }
    }
    yield* standIns(marker);
  }
  await log.truncation.resetCold(segments(), marker);
}

export interface JoinPlan {
  readonly view: ArchiveView;
  readonly packs: readonly Row[];
  /** Whether the archive is known to lack some of the planned entries, which the leader may then be unable to send. */
  readonly hasLosses: boolean;
}

/**
 * Selects the packs for a server that will join the archive's cluster: the verified packs from the log start on, plus
 * the next pack. The extra pack supplies only its initial state, and the leader sends the entries from there on.
 * Returns undefined if using the archive would save nothing.
 */
export async function planJoin(options: ReadOptions): Promise<JoinPlan | undefined> {
  const { store, signal, retry } = commandPorts(options);
  // Build a view of the packs only. The join does not need the tail objects, and there can be thousands to read.
  const view = await retry(() =>
    withListing(store, { signal }, ({ head, packs }) =>
      Promise.resolve({ head, packs, tail: [], erasures: head.erasures, nextIndex: head.packsEnd }),
    ),
  );
  if (view === undefined) return undefined;
  const { head } = view;
  const last = new Reading(options, view).chain.links.findLast(
    ({ firstIndex }) => firstIndex <= head.verifiedEnd && !head.lostPacks.includes(firstIndex),
  );
  if (last === undefined) return undefined;
  const isLeftOut = lacksFirstPack(view);
  if ((view.packs[0] as Row).before.index > last.logStartBefore && !isLeftOut) return undefined;
  const first = view.packs.findLastIndex(({ before }) => before.index <= last.logStartBefore);
  const packs = view.packs.slice(Math.max(0, first), view.packs.indexOf(last.row) + 1);
  const hasGap = packs.some(
    ({ before }, at) => before.index > (packs[at - 1]?.after ?? before).index,
  );
  const hasLosses = isLeftOut || hasGap || head.lostPacks.length > 0;
  return packs.length > 1 || isLeftOut ? { view, packs, hasLosses } : undefined;
}

/**
 * Whether a catalog rebuild has dropped the first pack, leaving a gap between the log start and the oldest remaining
 * pack. Always false during the archive's initial upload. Such a gap can be normal then, because the entry that
 * advanced the log start past the gap may not be archived yet.
 */
function lacksFirstPack({ head, packs }: ArchiveView): boolean {
  const first = packs[0] as Row;
  const last = packs.at(-1) as Row;
  return !head.isFirstUpload && first.before.index > last.logStartAfter;
}

export interface JoinOptions extends Omit<ReadOptions, "view">, JoinPlan {
  readonly log: Log;
  /** Creates an empty producer table (the log's `SideState`), into which entries can be replayed. */
  readonly newState: () => SideState;
}

/** Initialises a joining server's empty log from the archive, so that the leader only has to send recent entries. */
export async function fillForJoin(options: JoinOptions): Promise<void> {
  const { archiveId, owner } = options.view.head;
  for (let plan: JoinPlan = options, attempts = 1; ; attempts++) {
    try {
      await fill({ ...options, ...plan });
      return;
    } catch (error) {
      // If the join takes longer than the retention period, even the last pack in its plan may be merged or deleted.
      // Start over with a new plan in that case.
      if (!isOvertaken(error) || attempts === limits.rereadsMax) throw error;
      const next = await planJoin(options);
      if (next?.view.head.archiveId !== archiveId || next.view.head.owner !== owner) throw error;
      plan = next;
    }
  }
}

async function fill(options: JoinOptions): Promise<void> {
  const { log, view, newState } = options;
  const reading = new Reading(options, view);
  const packs = [...options.packs];
  let marker: PrefixMarker | undefined;
  // Read the log state at the start of the last planned pack, where replication from the leader will begin. If that
  // pack is unreadable, begin one pack earlier. The leader usually still has such recent entries on its disk.
  while (marker === undefined) {
    marker = await sideBefore(reading, packs.pop() as Row).catch((error: unknown) => {
      whyUnreadable(error);
      if (packs.length < 2) throw error;
      return undefined;
    });
  }
  const lacksFirst = lacksFirstPack(view);
  await resetCold(reading, { log, packs, marker, newState, lacksFirst, passes: whyUnreadable });
}
