/**
 * Uploads entries again whose pack is lost. A new pack has a new name, so no object is overwritten.
 *
 * One swap of `head` lists the new packs and unlists the lost one. After a crash before it, the next
 * session finds the loss again, and the uploads are garbage for its sweep.
 *
 * A sparse segment has a state only at its ends. If a repair begins or ends inside one, the neighbouring packs have
 * the state there. If these are lost too, the repair replaces them as well (`rangeOf`).
 *
 * A repair must not run beside the `Cleaner`. A record could be erased after the repair has read it
 * from the log. The cleaner would search only the listed packs, and strike the erasure from `head`.
 * The new pack would then be listed with the record, and nothing would rewrite it.
 */
import { misconfigured, ProglogError } from "#base";
import type { Cursor, KnownErasure, PrefixMarker } from "#storage/log";
import type { Catalog } from "../catalog/catalog.ts";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import { fitsLog, keyOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { readSide } from "../packs/stored.ts";
import { stateInPacks } from "./pack-run.ts";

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
 * The repairs that the log can make. A part of a lost pack is uploaded only if a restore to the present
 * needs it: the pack leaves the catalog then, and can no longer be put back. The same holds for a gap,
 * such as a rebuild of `head` leaves for a lost pack, because retention makes gaps too.
 */
export function repairsOf(
  packs: readonly Row[],
  lost: ReadonlySet<string>,
  { firstIndex, logStartIndex }: Pick<PackSource, "firstIndex" | "logStartIndex">,
): Repair[] {
  const repairs: Repair[] = [];
  const neededFrom = Math.max(firstIndex, logStartIndex);
  let formerEnd = 0;
  for (const row of packs) {
    const { before, after } = row;
    if (before.index > Math.max(formerEnd, neededFrom))
      repairs.push({ fromIndex: Math.max(formerEnd, firstIndex), end: before, key: keyOf(row) });
    formerEnd = after.index;
    if (lost.size === 0 || !lost.has(keyOf(row))) continue;
    const fromIndex = Math.max(before.index, firstIndex);
    if (fromIndex === before.index || after.index > neededFrom)
      repairs.push({ fromIndex, end: after, lost: row, key: keyOf(row) });
  }
  return repairs;
}

/** Returns the new packs. Of a gap, it fills only as much as one pack has. */
export async function repair(
  catalog: Catalog,
  source: PackSource,
  due: Repair,
): Promise<readonly Row[]> {
  const { end, lost, key } = due;
  const { store, signal } = catalog.ports;
  const cursor = await source.cursorAt(end.index);
  if (cursor !== undefined && !fitsLog(cursor, end)) {
    const advice = catalog.head.isOnlyCopy
      ? "Keep this location, which has the only copy of the older records, and put the object back from a copy"
      : "Use another location";
    const message = `${store.location} cannot be repaired at ${key}, because this log has another entry ${end.index - 1}. ${advice}`;
    throw misconfigured(message);
  }
  const states = new Map<number, PrefixMarker | undefined>();
  const archivedStateAt = async (index: number): Promise<PrefixMarker | undefined> => {
    if (!states.has(index))
      states.set(
        index,
        await stateInPacks(catalog.ports, [...catalog.packs, ...rows], index, source),
      );
    return states.get(index);
  };
  const rows: Row[] = [];
  const { fromIndex, nextIndex, replaced } = await rangeOf(catalog, source, due, archivedStateAt);
  const erased = await source.erasuresFrom(fromIndex, signal);
  const options = { signal, needsMd5: store.needsMd5, erased, archivedStateAt };
  const erasures: KnownErasure[] = [];
  try {
    let next = fromIndex;
    do {
      const pack = await source.pack(next, nextIndex - 1, options);
      if (pack.facts.after.index > nextIndex)
        throw new ProglogError("UNAVAILABLE", `the log merged entry ${nextIndex} during a repair`);
      rows.push(await catalog.upload(pack));
      // The erasures in a lost pack entered `head` when that pack was listed. Those in a gap may
      // never have.
      if (lost === undefined || nextIndex > end.index) erasures.push(...pack.erasures);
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
  return rows;
}

/** Widens a repair until a state is known at both ends. Without one at its beginning, its first pack fails. */
async function rangeOf(
  { packs, ports }: Catalog,
  source: PackSource,
  { fromIndex, end, lost }: Repair,
  archivedStateAt: (index: number) => Promise<PrefixMarker | undefined>,
): Promise<{ readonly fromIndex: number; readonly nextIndex: number; readonly replaced: Row[] }> {
  const isKnown = async (index: number): Promise<boolean> =>
    (await source.hasStateAt(index, ports.signal)) || (await archivedStateAt(index)) !== undefined;
  const replaced = lost === undefined ? [] : [lost];
  let nextIndex = end.index;
  for (const row of packs.filter(({ before }) => before.index >= end.index)) {
    if (await isKnown(nextIndex)) break;
    // This throws for a frozen pack, which must stay.
    const isLost = (await readSide(ports, row).catch(undefinedIfDamaged)) === undefined;
    if (isLost) replaced.push(row);
    nextIndex = isLost ? row.after.index : row.before.index;
  }
  if (await isKnown(fromIndex)) return { fromIndex, nextIndex, replaced };
  const formerEnd = packs.findLast(({ after }) => after.index <= fromIndex)?.after.index ?? 0;
  return { fromIndex: Math.max(formerEnd, source.segmentStart(fromIndex)), nextIndex, replaced };
}
