/**
 * Determines which tail objects are part of the archive. A tail object is a small upload of recent entries that are not
 * in a pack yet.
 *
 * `head` does not list tail objects, because each upload would then need a compare-and-swap. It stores only the writer
 * epochs that have tail objects, and the end index of each epoch. Readers list the store and compare each key with
 * those epochs.
 */
import { TAIL_PREFIX } from "../packs/row.ts";
import type { CallOptions, ObjectStore } from "../stores/object-store.ts";
import type { Head, TailEpoch } from "./head.ts";
import { asTail, byKey } from "./keys.ts";
import type { ListedTail } from "./keys.ts";

/** The sequence of tail objects that hold the entries after the archive's last pack. */
export interface TailChain {
  readonly objects: readonly ListedTail[];
  /** The writer epochs that the chain spans, each with the index after its last entry. */
  readonly epochs: readonly TailEpoch[];
  /** The index after the last entry of the archive; 0 if it has none. */
  readonly nextIndex: number;
  /** The first index of a hole in the tail, if there is one. */
  readonly missingIndex: number | undefined;
}

/** Lists the tail objects, sorted by key. */
export async function listTail(
  store: Pick<ObjectStore, "list">,
  { signal }: CallOptions,
): Promise<ListedTail[]> {
  const found: ListedTail[] = [];
  for await (const object of store.list(TAIL_PREFIX, { signal })) {
    const tail = asTail(object);
    if (tail !== undefined) found.push(tail);
  }
  return found.sort(byKey);
}

/**
 * Whether a tail object is part of the archive. It must contain entries that no pack covers yet, and must not extend
 * past the end index of its epoch. The second condition excludes late uploads by a deposed writer: after a take-over,
 * the new owner has different entries at those indexes.
 */
export function isCounted(head: Pick<Head, "packsEnd" | "tails">, object: ListedTail): boolean {
  const end = head.tails.find(({ epoch }) => epoch === object.epoch)?.end ?? 0;
  return object.nextIndex > head.packsEnd && object.nextIndex <= end;
}

/**
 * Collects the valid tail objects that follow the last pack, one writer epoch at a time. `listed` must be sorted by
 * key.
 *
 * If an object is missing, `missingIndex` reports the gap, but the later objects are still included. A new writer ends
 * the previous epoch where this chain ends. Stopping at the gap would therefore discard the later objects, and any
 * erasures in them.
 */
export function chainOf(
  head: Pick<Head, "packsEnd" | "tails">,
  listed: readonly ListedTail[],
): TailChain {
  const counted = listed.filter((object) => isCounted(head, object));
  const objects: ListedTail[] = [];
  const epochs: TailEpoch[] = [];
  let nextIndex = head.packsEnd;
  let missingIndex: number | undefined;
  for (const { epoch, end } of head.tails) {
    const start = nextIndex;
    for (const object of counted) {
      if (object.epoch !== epoch || object.nextIndex <= nextIndex) continue;
      if (object.firstIndex > nextIndex) missingIndex ??= nextIndex;
      objects.push(object);
      nextIndex = object.nextIndex;
    }
    if (end !== Infinity && end > nextIndex) {
      missingIndex ??= nextIndex;
      nextIndex = end;
    }
    if (nextIndex > start) epochs.push({ epoch, end: nextIndex });
  }
  return { objects, epochs, nextIndex, missingIndex };
}
