/**
 * Deletes the objects that `head` does not need. A sweep needs no clock, and its deletions may arrive
 * at any later time: names are never used again, and a later `head` lists no object of this epoch or an
 * older one that this writer's last `head` did not list. Keys that proglog does not write stay.
 */
import { hasCode } from "#base";
import * as limits from "../limits.ts";
import { objectOf, PACK_PREFIX, TAIL_PREFIX } from "../packs/row.ts";
import { isMissingObject, readRow } from "../packs/stored.ts";
import type { ListedObject } from "../stores/object-store.ts";
import type { Catalog } from "./catalog.ts";
import { asTail, firstIndexOfPack, nameInKey, PAGE_PREFIX } from "./keys.ts";
import { isCounted } from "./tail.ts";

/** Returns the number of deleted objects. */
export async function sweepAll(
  catalog: Catalog,
  { afterErasure = false }: { readonly afterErasure?: boolean } = {},
): Promise<number> {
  catalog.hasGarbage = false;
  try {
    return await sweep(catalog, [TAIL_PREFIX, PACK_PREFIX, PAGE_PREFIX], afterErasure);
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
  afterErasure = false,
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
    // After the listing, so that no key is that of a later writer or of a new archive in this place.
    await catalog.confirm();
    await store.delete(keys, { signal });
    deleted += keys.length;
  };
  for (const prefix of prefixes) {
    const hasOnlyCopies = head.isOnlyCopy && prefix === PACK_PREFIX;
    await retry(async () => {
      const keys: string[] = [];
      for await (const object of store.list(prefix, { signal })) {
        if (!isGarbage(object)) continue;
        if (hasOnlyCopies && (await mayBeLastCopy(catalog, object.key, afterErasure))) continue;
        keys.push(object.key);
        if (keys.length === limits.sweptKeysMax) await remove(keys.splice(0));
      }
      await remove(keys);
    });
  }
  return deleted;
}

/**
 * Whether an unlisted pack begins with an entry that the log needs, and that the store has in no listed pack.
 * `head` may be an older copy, or a rebuild may have left the pack out because a part of it is damaged.
 */
async function mayBeLastCopy(
  { packs, ports }: Catalog,
  key: string,
  afterErasure: boolean,
): Promise<boolean> {
  const first = firstIndexOfPack(key);
  const logStart = packs.at(-1)?.logStartAfter ?? 0;
  const listed = packs.find(({ after }) => after.index > first);
  const isInGap = listed === undefined || listed.before.index > Math.max(first, logStart);
  // No erasure waits for a gap, so the pack could keep erased content unnoticed.
  if (isInGap) return !afterErasure;
  if (listed.before.index > first || listed.after.index <= logStart) return false;
  try {
    await readRow(ports, objectOf(listed));
    return false;
  } catch (error) {
    if (!hasCode(error, "DATA_LOSS")) throw error;
    // The erasures of a missing pack stay pending.
    return isMissingObject(error);
  }
}
