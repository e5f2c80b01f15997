/**
 * If the archive's last pack is lost, a restore has to guess the log state after it. New entries build on that guess,
 * so their offsets and topics could contradict the lost entries. The lost index range is therefore *withdrawn*: it
 * stays a gap in the catalog permanently.
 *
 * An empty object with the range in its key stores that decision. If the lost pack is put back later, this object stops
 * a catalog rebuild from using it.
 */
import { keyNumber } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { bodyOf } from "../stores/body.ts";
import type { CatalogPorts } from "./catalog.ts";

/**
 * This prefix must sort after `packs/`. If `head` is missing, `requireEmpty` then sees a pack first and recognises the
 * location as an archive, instead of rejecting this key as an unrelated file.
 */
const PREFIX = "withdrawn/";

export interface Withdrawn {
  readonly firstIndex: number;
  /** The index after the last entry. */
  readonly nextIndex: number;
}

export function overlaps({ before, after }: Row, { firstIndex, nextIndex }: Withdrawn): boolean {
  return before.index < nextIndex && after.index > firstIndex;
}

export async function storeWithdrawn(ports: CatalogPorts, range: Withdrawn): Promise<void> {
  const { store, retry, signal } = ports;
  const key = `${PREFIX}${keyNumber(range.firstIndex)}-${keyNumber(range.nextIndex)}`;
  await retry(() => store.put(key, bodyOf(new Uint8Array(0)), { signal }));
}

export async function listWithdrawn({ store, signal }: CatalogPorts): Promise<Withdrawn[]> {
  const ranges: Withdrawn[] = [];
  for await (const { key } of store.list(PREFIX, { signal })) {
    const [, first, next] = /^(\d{16})-(\d{16})$/.exec(key.slice(PREFIX.length)) ?? [];
    if (first !== undefined) ranges.push({ firstIndex: Number(first), nextIndex: Number(next) });
  }
  return ranges;
}
