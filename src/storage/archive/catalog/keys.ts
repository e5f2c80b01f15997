/** Builds the keys of pages, and parses the keys of packs, pages and tail objects. */
import { keyNumber, PACK_PREFIX, TAIL_PREFIX } from "../packs/row.ts";
import type { RowName } from "../packs/row.ts";
import type { ListedObject } from "../stores/object-store.ts";
import type { PageLink } from "./head.ts";

export const PAGE_PREFIX = "pages/";

const NUMBERED = new RegExp(`^(?:${PACK_PREFIX}|${PAGE_PREFIX})\\d{16}-(\\d{16})-(\\d{16})$`);
const TAIL = new RegExp(`^${TAIL_PREFIX}(\\d{16})/(\\d{16})-(\\d{16})$`);

export interface ListedTail extends ListedObject {
  readonly epoch: number;
  readonly firstIndex: number;
  readonly nextIndex: number;
}

export function pageKey({ firstIndex, epoch, serial }: PageLink): string {
  return `${PAGE_PREFIX}${[firstIndex, epoch, serial].map(keyNumber).join("-")}`;
}

/** Sorts by key. Some stores, such as S3 directory buckets, do not list objects in key order. */
export function byKey(a: ListedObject, b: ListedObject): number {
  return Number(a.key > b.key) - Number(a.key < b.key);
}

/** Undefined unless the key is that of a pack or a page. */
export function nameInKey(key: string): RowName | undefined {
  const match = NUMBERED.exec(key);
  return match === null ? undefined : { epoch: Number(match[1]), serial: Number(match[2]) };
}

export function firstIndexOfPack(key: string): number {
  return Number.parseInt(key.slice(PACK_PREFIX.length), 10);
}

/** Undefined unless the object is a tail object. */
export function asTail({ key, sizeBytes }: ListedObject): ListedTail | undefined {
  const match = TAIL.exec(key);
  if (match === null) return undefined;
  const [epoch, firstIndex, nextIndex] = match.slice(1).map(Number) as [number, number, number];
  return { key, sizeBytes, epoch, firstIndex, nextIndex };
}
