/**
 * Re-uploads the entries of lost packs. A new pack has a new name, so no object is overwritten. Its entries come from
 * `CommittedEntries.read` as in a first upload, and that read verifies that it drops no live records.
 *
 * One swap of `head` lists the new packs and unlists the lost one. After a crash before it, the next session finds the
 * loss again, and the uploads are garbage for its sweep.
 *
 * A sparse segment has a state only at its ends. If a repair begins or ends inside one, the neighbouring packs have the
 * state there. If these are lost too, the repair replaces them as well (`rangeOf`).
 *
 * A repair must not run concurrently with the `Cleaner`. A record could be erased after the repair has read it from the
 * log. The cleaner would search only the listed packs, and remove the erasure from `head`. The new pack would then be
 * listed with the record, and nothing would rewrite it.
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

/** Entries that the archive lacks and the log has. */
export interface Repair {
  readonly fromIndex: number;
  /** The position after them. */
  readonly end: Cursor;
  /** The lost pack, which can begin earlier; absent for a gap. */
  readonly lost?: Row;
  /** The lost pack, or the one after the gap. */
  readonly key: string;
}

/**
 * The repairs that the log can make. If the log has only part of a lost pack, that part is uploaded only if a restore
 * to the present needs it, because the pack is then unlisted and can no longer be put back. The same rule applies to
 * gaps: a rebuild of `head` leaves a gap for a lost pack, but retention leaves gaps too. `rangeOf` makes an exception
 * if the next pack cannot be repaired without that part.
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
  /** The entries of a replaced pack that the log has deleted. */
  readonly gap: Gap | undefined;
}

/** Uploads and lists the packs of one repair. For a gap, each call uploads only one pack. */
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
      // The erasures in a lost pack entered `head` when that pack was listed. Those in a gap may
      // never have.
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

/** Widens a repair until a state is known at both ends. The packs that it replaces are in order. */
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
    // This throws for a frozen pack, which must stay.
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
    // This throws for a frozen pack too. If it succeeds, only the first download was bad, and the repair is retried.
    const replay = stateAfter(ports, [previous], fromIndex - 1, source.newState());
    if ((await replay.catch(undefinedIfDamaged)) !== undefined) break;
    replaced.unshift(previous);
    fromIndex = Math.max(previous.before.index, source.firstIndex);
  }
  return { fromIndex, nextIndex, replaced };
}
