/**
 * Re-uploads the entries of lost packs from the local log. Replacement packs get new names, so no object is
 * overwritten. As in a first upload, the entries come from `CommittedEntries.read`, which verifies that no live record
 * is dropped.
 *
 * A single compare-and-swap of `head` adds the new packs and removes the lost one. If the leader crashes before that,
 * the next session detects the loss again, and deletes the unreferenced uploads.
 *
 * A repair needs the log state at both ends of its range. The log cannot supply the state inside a sparse segment, so
 * it is then read from the neighbouring packs. If those are lost too, the repair replaces them as well (`rangeOf`).
 *
 * A repair must not run concurrently with the `Cleaner`. Otherwise a record could be erased after the repair has read
 * it from the log. The cleaner would rewrite only the packs already in `head`, and mark the erasure as done. The repair
 * would then add a pack that still contains the record, and nothing would rewrite that pack.
 */
import { misconfigured, ProglogError } from "#base";
import type { Cursor, KnownErasure, PrefixMarker } from "#storage/log";
import type { Catalog } from "../catalog/catalog.ts";
import { stateAfter, undefinedIfDamaged } from "../packs/cleanup.ts";
import { fitsLog, keyOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { readSide } from "../packs/stored.ts";
import { stateInPacks } from "./pack-run.ts";
import type { Gap } from "./pack-run.ts";

/** A range of entries that is missing from the archive, and can be re-uploaded from the local log. */
export interface Repair {
  readonly fromIndex: number;
  /** The position after the last entry to re-upload. */
  readonly end: Cursor;
  /**
   * The lost pack to replace; absent when filling a gap. The pack starts before `fromIndex` if the local log no longer
   * has the pack's first entries.
   */
  readonly lost?: Row;
  /** The object key of the lost pack or, for a gap, of the pack that follows the gap. */
  readonly key: string;
}

/**
 * Returns the lost packs, and the gaps between packs, that should be re-uploaded from the local log.
 *
 * A repair removes the lost pack from `head`, so an operator can no longer recover it from a backup copy. If the log
 * has only some of the pack's entries, a repair would therefore lose the others permanently. Such a pack is repaired
 * only if its surviving entries are needed to restore the latest state. (`rangeOf` also includes it if the next pack
 * cannot be repaired otherwise.)
 *
 * A gap, too, is filled only if its entries are needed to restore the latest state. A gap does not always indicate
 * damage: it can result from normal retention, as well as from a rebuild of `head` that omitted a lost pack.
 */
export function repairsOf(
  packs: readonly Row[],
  lost: ReadonlySet<string>,
  { firstIndex, logStartIndex }: Pick<PackSource, "firstIndex" | "logStartIndex">,
): Repair[] {
  const repairs: Repair[] = [];
  const neededFrom = Math.max(firstIndex, logStartIndex);
  let previousEnd = 0;
  for (const row of packs) {
    const { before, after } = row;
    if (before.index > Math.max(previousEnd, neededFrom)) {
      repairs.push({ fromIndex: Math.max(previousEnd, firstIndex), end: before, key: keyOf(row) });
    }
    previousEnd = after.index;
    if (lost.size === 0 || !lost.has(keyOf(row))) continue;
    const fromIndex = Math.max(before.index, firstIndex);
    if (fromIndex === before.index || after.index > neededFrom) {
      repairs.push({ fromIndex, end: after, lost: row, key: keyOf(row) });
    }
  }
  return repairs;
}

export interface Repaired {
  /** The new packs. */
  readonly rows: readonly Row[];
  /** The entries of a lost pack that could not be re-uploaded, because the log has deleted them. */
  readonly gap: Gap | undefined;
}

/**
 * Uploads the packs for one repair and adds them to `head`. A gap gets one pack per call, so it may need more calls.
 */
export async function repair(catalog: Catalog, source: PackSource, due: Repair): Promise<Repaired> {
  const { end, lost, key } = due;
  const { store, signal } = catalog.ports;
  const cursor = await source.cursorAt(end.index);
  if (cursor !== undefined && !fitsLog(cursor, end)) {
    const advice = catalog.head.isOnlyCopy
      ? "Keep this location, which holds the only copy of the older records, and restore the object from a copy"
      : "Use another location";
    const message = `${key} in ${store.location} cannot be repaired, because this log has a different entry at index ${end.index - 1}. ${advice}`;
    throw misconfigured(message);
  }
  const states = new Map<number, PrefixMarker | undefined>();
  const archivedStateAt = async (index: number): Promise<PrefixMarker | undefined> => {
    if (!states.has(index)) {
      states.set(
        index,
        await stateInPacks(catalog.ports, [...catalog.packs, ...rows], index, source),
      );
    }
    return states.get(index);
  };
  const rows: Row[] = [];
  const { fromIndex, nextIndex, replaced } = await rangeOf(catalog, source, due, archivedStateAt);
  const erased = await source.erasuresFrom(fromIndex, signal);
  const options = { signal, needsMd5: store.needsMd5, erased, archivedStateAt };
  const isWidened = fromIndex < due.fromIndex || nextIndex > end.index;
  const erasures: KnownErasure[] = [];
  try {
    let next = fromIndex;
    do {
      const pack = await source.pack(next, nextIndex - 1, options);
      if (pack.facts.after.index > nextIndex) {
        throw new ProglogError(
          "UNAVAILABLE",
          `the segment containing entry ${nextIndex} was merged during a repair`,
        );
      }
      rows.push(await catalog.upload(pack));
      // If the new pack may fill a gap, add its erasures to `head`, because they may never have been recorded there. If
      // it only replaces a lost pack, its erasures were already added together with the original pack.
      if (lost === undefined || isWidened) erasures.push(...pack.erasures);
      next = pack.facts.after.index;
    } while (replaced.length > 0 && next < nextIndex);
    await catalog.update(({ head, packs }) => ({
      packs: [...packs.filter((row) => !replaced.includes(row)), ...rows].sort(
        (a, b) => a.before.index - b.before.index,
      ),
      erasures: [...head.erasures, ...erasures],
    }));
  } finally {
    for (const row of [...rows, ...replaced]) catalog.release(row);
  }
  const lostFrom = replaced[0]?.before.index ?? fromIndex;
  const gap = lostFrom < fromIndex ? { fromIndex: lostFrom, toIndex: fromIndex - 1 } : undefined;
  return { rows, gap };
}

/**
 * Extends a repair's index range until the log state at both ends is available, from the log or from an intact pack.
 * Also returns the packs that the extended repair replaces, in index order.
 */
async function rangeOf(
  { packs, ports }: Catalog,
  source: PackSource,
  due: Repair,
  archivedStateAt: (index: number) => Promise<PrefixMarker | undefined>,
): Promise<{ readonly fromIndex: number; readonly nextIndex: number; readonly replaced: Row[] }> {
  const isKnown = async (index: number): Promise<boolean> =>
    (await source.hasStateAt(index, ports.signal)) || (await archivedStateAt(index)) !== undefined;
  const { end, lost } = due;
  const replaced = lost === undefined ? [] : [lost];
  let nextIndex = end.index;
  for (const row of packs.filter(({ before }) => before.index >= end.index)) {
    if (await isKnown(nextIndex)) break;
    // If the pack is in an offline storage class, this throws and aborts the repair. Such a pack is not lost, so it
    // must not be replaced.
    const isLost = (await readSide(ports, row).catch(undefinedIfDamaged)) === undefined;
    if (isLost) replaced.push(row);
    nextIndex = isLost ? row.after.index : row.before.index;
  }
  let { fromIndex } = due;
  while (fromIndex > source.firstIndex && !(await isKnown(fromIndex))) {
    const previous = packs.findLast(({ after }) => after.index <= fromIndex);
    if (previous?.after.index !== fromIndex) {
      fromIndex = Math.max(previous?.after.index ?? 0, source.segmentStart(fromIndex - 1));
      continue;
    }
    // Read the previous pack again before replacing it. As above, this throws if it is in an offline storage class. If
    // the read succeeds, the pack is intact and only the first download was bad: keep it, and let the repair be
    // retried.
    const replay = stateAfter(ports, [previous], fromIndex - 1, source.newState());
    if ((await replay.catch(undefinedIfDamaged)) !== undefined) break;
    replaced.unshift(previous);
    fromIndex = Math.max(previous.before.index, source.firstIndex);
  }
  return { fromIndex, nextIndex, replaced };
}
