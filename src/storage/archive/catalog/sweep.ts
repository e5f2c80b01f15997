/**
 * Deletes the objects that `head` does not need. A sweep needs no clock, and its deletions may arrive
 * at any later time: names are never used again, and a later `head` lists no object of this epoch or an
 * older one that this writer's last `head` did not list. Keys that proglog does not write stay.
 */
import * as limits from "../limits.ts";
import { PACK_PREFIX, TAIL_PREFIX } from "../packs/row.ts";
import type { ListedObject } from "../stores/object-store.ts";
import type { Catalog } from "./catalog.ts";
import { asTail, nameInKey, PAGE_PREFIX } from "./keys.ts";
import { isCounted } from "./tail.ts";

/** Returns the number of deleted objects. */
export async function sweepAll(catalog: Catalog): Promise<number> {
  catalog.hasGarbage = false;
  try {
    return await sweep(catalog, [TAIL_PREFIX, PACK_PREFIX, PAGE_PREFIX]);
  } catch (error) {
    catalog.hasGarbage = true;
    throw error;
  }
}

export function sweepTail(catalog: Catalog): Promise<number> {
  return sweep(catalog, [TAIL_PREFIX]);
}

async function sweep(catalog: Catalog, prefixes: readonly string[]): Promise<number> {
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
    await retry(async () => {
      const keys: string[] = [];
      for await (const object of store.list(prefix, { signal })) {
        if (isGarbage(object)) keys.push(object.key);
        if (keys.length === limits.sweptKeysMax) await remove(keys.splice(0));
      }
      await remove(keys);
    });
  }
  return deleted;
}
