/**
 * A *withdrawn* range holds the entries of a lost last pack, after a restore has guessed the state that follows them.
 * Later entries build on that guess, with offsets and topics that the lost entries would contradict. `head` therefore
 * has a permanent gap there, and an empty object with the range in its key prevents a rebuild from listing the pack if
 * it is put back.
 */
import { keyNumber } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { bodyOf } from "../stores/body.ts";
import type { CatalogPorts } from "./catalog.ts";

/** This prefix sorts after the packs, so that a location without `head` is still recognised as an archive. */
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
