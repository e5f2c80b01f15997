import { type Entry, ProglogError } from "#base";
import { withoutRemoved } from "../format/emptied-entries.ts";
import { entryWithoutErased, type Erasures } from "../topics/erasures.ts";
import { onlyForgotten } from "../topics/forgetting.ts";
import { isRemovedIn, type RemovalRules } from "../topics/removed.ts";
import { Coverage } from "./coverage.ts";
import { Proof, type Proven } from "./proof.ts";

/** Specifies which records to omit when entries are copied. If no field is set, all records are kept. */
export interface CopyRules {
  readonly removed?: RemovalRules | undefined;
  /** Entries from this index on keep their removed records. */
  readonly keepRemovedFromIndex?: number;
  /**
   * If true, removed records are kept, except in batches that may contain data of a *forgotten* erasure. That is an
   * erasure whose exact offsets are no longer in the topic table (see `topics/forgetting.ts`).
   */
  readonly dropsOnlyForgotten?: boolean;
  /**
   * The erasures to apply. If re-encoding a batch to drop its erased records fails, the batch is copied unchanged.
   * Reads still filter out the erased records.
   */
  readonly erasures?: Erasures;
  /** The subset of `erasures` that is mandatory. If one of these cannot be applied to a batch, copying fails. */
  readonly requiredErasures?: Erasures;
}

/**
 * Returns the entry with its removed and erased records dropped. The result is a promise only if there are records to
 * erase.
 */
export function copyEntry(entry: Entry, rules: CopyRules): Entry | Promise<Entry> {
  const { removed, dropsOnlyForgotten = false, erasures, requiredErasures } = rules;
  let left = entry;
  if (removed !== undefined && entry.index < (rules.keepRemovedFromIndex ?? Infinity)) {
    const all = isRemovedIn(removed);
    const isDropped = dropsOnlyForgotten ? onlyForgotten(all, removed.topics, entry.index) : all;
    left = withoutRemoved(entry, isDropped);
  }
  const erasing = erasures && entryWithoutErased(left, erasures);
  if (erasing === undefined) return left;
  return erasing.catch((error: unknown) => {
    if (!(error instanceof ProglogError) || requiredErasures === erasures) throw error;
    return (requiredErasures && entryWithoutErased(left, requiredErasures)) ?? left;
  });
}

/** Copies entries in memory according to `rules`. Throws `ProofFailed` if the result is missing a live record. */
export async function copyEntries(
  entries: readonly Entry[],
  rules: CopyRules,
): Promise<Proven<Entry[]>> {
  const proof = new Proof(rules.removed);
  const found = new Coverage();
  const copies: Entry[] = [];
  for (const entry of entries) {
    const copying = copyEntry(entry, rules);
    const copy = copying instanceof Promise ? await copying : copying;
    copies.push(copy);
    if (copy === entry) continue;
    proof.source.add(entry);
    found.add(copy);
  }
  return proof.check(copies, found);
}
