/**
 * Deletes the objects that `head` does not need. Objects with unrecognised keys are left alone.
 *
 * A sweep needs no clock and no lease, because its deletions are harmless however late they arrive:
 *
 * - It confirms its epoch after it has listed the keys, so none of them is a successor's.
 * - A successor lists only its own uploads and what it has inherited in `head`. So a pack or a page that this writer
 *   has dropped is never listed again.
 * - A tail object that is obsolete stays obsolete: `packsEnd` only grows, and the end of an epoch is never raised.
 * - The key of a pack or a page is used only once, so a deletion cannot hit a later upload.
 */
import type { KnownErasure } from "#storage/log";
import * as limits from "../limits.ts";
import { erasuresBefore, undefinedIfDamaged } from "../packs/cleanup.ts";
import { objectOf, PACK_PREFIX, TAIL_PREFIX } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { readObject, readRow } from "../packs/stored.ts";
import { isFrozen, type ListedObject } from "../stores/object-store.ts";
import type { Catalog } from "./catalog.ts";
import { asTail, firstIndexOfPack, nameInKey, PAGE_PREFIX } from "./keys.ts";
import { isCounted } from "./tail.ts";
import { inParallel } from "./view.ts";

/** Returns the number of deleted objects. `onKept` gets each unlisted pack that may be a last copy. */
export async function sweepAll(catalog: Catalog, onKept?: (key: string) => void): Promise<number> {
  catalog.hasGarbage = false;
  try {
    return await sweep(catalog, [TAIL_PREFIX, PACK_PREFIX, PAGE_PREFIX], onKept);
  } catch (error) {
    catalog.hasGarbage = true;
    throw error;
  }
}

export function sweepTail(catalog: Catalog): Promise<number> {
  return sweep(catalog, [TAIL_PREFIX]);
}

async function sweep(
  catalog: Catalog,
  prefixes: readonly string[],
  onKept?: (key: string) => void,
): Promise<number> {
  const { store, signal, retry } = catalog.ports;
  const { head, isUnused } = await catalog.snapshot();
  const isGarbage = (object: ListedObject): boolean => {
    const tail = asTail(object);
    if (tail !== undefined) return !isCounted(head, tail);
    const name = nameInKey(object.key);
    return name !== undefined && isUnused(object.key, name);
  };
  let deleted = 0;
  const remove = async (keys: readonly string[]): Promise<void> => {
    if (keys.length === 0) return;
    // A successor uploads only after it has raised the epoch. If the epoch is still this one after
    // the listing, no listed key is a successor's, or that of a new archive in this location.
    await catalog.confirm();
    await store.delete(keys, { signal });
    deleted += keys.length;
  };
  for (const prefix of prefixes) {
    const hasOnlyCopies = head.isOnlyCopy && prefix === PACK_PREFIX;
    const removeUnneeded = async (objects: readonly ListedObject[]): Promise<void> => {
      const checks = new Map<Row, Promise<boolean>>();
      const keys = await inParallel(objects, async (object) => {
        if (!hasOnlyCopies || !(await mayBeLastCopy(catalog, object, checks))) return [object.key];
        onKept?.(object.key);
        return [];
      });
      await remove(keys.flat());
    };
    await retry(async () => {
      const objects: ListedObject[] = [];
      // The checks take time, and an election discards their results. So the first deletions are small.
      let countMax = hasOnlyCopies ? limits.catalogReadsMax : limits.sweptKeysMax;
      for await (const object of store.list(prefix, { signal })) {
        if (isGarbage(object)) objects.push(object);
        if (objects.length < countMax) continue;
        await removeUnneeded(objects.splice(0));
        countMax = Math.min(2 * countMax, limits.sweptKeysMax);
      }
      await removeUnneeded(objects);
    });
  }
  return deleted;
}

/**
 * Whether an unlisted pack may have an entry that the log needs, and that no intact listed pack has.
 *
 * Normally an unlisted pack is garbage. But an operator may have put back an older copy of `head`, or have rebuilt it:
 * a rebuild leaves out damaged packs, and chooses among overlapping ones without reading them. With tiering no log can
 * upload such entries again, so the sweep first reads the listed packs that replace this one. `checks` caches the
 * results, because a merged pack replaces many.
 */
async function mayBeLastCopy(
  { head, packs, ports }: Catalog,
  object: ListedObject,
  checks: Map<Row, Promise<boolean>>,
): Promise<boolean> {
  const first = firstIndexOfPack(object.key);
  if (first >= head.packsEnd) return true;
  const logStart = packs.at(-1)?.logStartAfter ?? 0;
  const row = await readRow(ports, object).catch(frozenOrUndefined);
  if (row === "frozen") {
    // The pack is frozen (in an offline storage class) and its end index cannot be read, so the pack is deleted only if
    // retention has passed it.
    const begin = packs[0]?.before.index ?? Infinity;
    return first >= begin || begin > logStart;
  }
  const endIndex = Math.min(row?.after.index ?? Infinity, head.packsEnd);
  let next = Math.max(first, logStart);
  for (const listed of packs) {
    const { before, after } = listed;
    if (after.index <= next) continue;
    if (next >= endIndex || before.index > next) break;
    next = after.index;
    // If the unlisted pack's row is unreadable, its end is unknown. Avoid reading all later packs in that case.
    if (row === undefined && before.index > first) continue;
    const isVerified = after.index <= head.verifiedEnd && !head.lostPacks.includes(before.index);
    const read = (): Promise<unknown> =>
      isVerified
        ? readRow(ports, objectOf(listed))
        : readObject(ports, listed, { frames: () => undefined });
    const check = checks.get(listed) ?? isIntact(read());
    checks.set(listed, check);
    if (!(await check)) return true;
  }
  return next < endIndex;
}

async function isIntact(reading: Promise<unknown>): Promise<boolean> {
  return (await reading.then(() => true, frozenOrUndefined)) === true;
}

/** For `catch`: a frozen pack must not stop the sweep of the others. */
function frozenOrUndefined(error: unknown): "frozen" | undefined {
  if (isFrozen(error)) return "frozen";
  undefinedIfDamaged(error);
  return undefined;
}

/** The erasures that can have records, or copies of them, in an unlisted pack. */
export async function erasuresInKept(
  { packs, ports }: Catalog,
  key: string,
  erasures: readonly KnownErasure[],
): Promise<readonly KnownErasure[]> {
  const first = firstIndexOfPack(key);
  const sought = erasures.filter(({ index }) => index > first);
  const later = packs.filter(({ before }) => before.index > first);
  // The unlisted pack can extend across listed packs into a gap.
  const next = later.findLast(({ before }, at) => before.index !== later[at - 1]?.after.index);
  return next === undefined ? sought : erasuresBefore(ports, next, sought);
}
