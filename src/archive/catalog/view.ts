/** Reads an archive while its writer may be changing it. */
import { setMaxListeners } from "node:events";
import { printable, ProglogError } from "../../base/index.ts";
import type { KnownErasure } from "../../log/index.ts";
import { isSameCursor } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { damagedObject, readErasures, readRow } from "../packs/stored.ts";
import { PROBE_PREFIX } from "../stores/conditions.ts";
import type { CallOptions, ObjectStore } from "../stores/object-store.ts";
import { HEAD_KEY, readHead } from "./head.ts";
import type { Head, StoredHead } from "./head.ts";
import { asTail, nameInKey, pageKey } from "./keys.ts";
import type { ListedTail } from "./keys.ts";
import * as limits from "./limits.ts";
import { readPage } from "./pages.ts";
import type { Page } from "./pages.ts";
import { chainOf, listTail } from "./tail.ts";
import type { TailChain } from "./tail.ts";

export type ListableStore = Pick<ObjectStore, "get" | "list" | "location">;

/** An archive at one moment. It has everything that was archived before the reading began. */
export interface ArchiveView {
  readonly head: Head;
  /** In the order of their indexes. There can be gaps between them. */
  readonly packs: readonly Row[];
  /** They continue the last pack without a gap. The first one can begin inside that pack. */
  readonly tail: readonly Row[];
  /** Those of `head` and of the whole tail. Every restore applies all of them. */
  readonly erasures: readonly KnownErasure[];
  /** The index after the last entry; 0 if there is none. */
  readonly nextIndex: number;
}

/** `head` with its pages, and the tail objects that count for it. */
export interface Listing extends StoredHead {
  readonly pages: readonly Page[];
  readonly packs: readonly Row[];
  readonly chain: TailChain;
}

export function noArchive({ location }: ListableStore): ProglogError {
  const message = `there is no archive in ${location}: it is empty or does not exist. Check the location`;
  return new ProglogError("CONFIGURATION", message);
}

/**
 * Undefined only if the store has confirmed that the place is empty. Throws `DATA_LOSS` if `head`,
 * a page or a tail object is missing or damaged, and `CONFIGURATION` if the place has other files.
 */
export function readArchive(
  store: ListableStore,
  options: CallOptions = {},
): Promise<ArchiveView | undefined> {
  const known = new Map<string, { row: Row; erasures: readonly KnownErasure[] }>();
  const read = async (object: ListedTail): Promise<void> => {
    const row = await readRow(store, object, options);
    known.set(object.key, { row, erasures: await readErasures(store, row, options) });
  };
  return withListing(store, options, async ({ head, packs, chain }) => {
    if (chain.missingIndex !== undefined) throw tailMissing(store, chain.missingIndex);
    await inParallel(
      chain.objects.filter(({ key }) => !known.has(key)),
      options,
      read,
    );
    const objects = chain.objects.flatMap(({ key }) => known.get(key) ?? []);
    const tail = objects.map(({ row }) => row);
    for (const [at, { before }] of tail.entries()) {
      const { after } = (tail[at - 1] ?? packs.at(-1)) as Row;
      if (after.index !== before.index || isSameCursor(after, before)) continue;
      const { key } = chain.objects[at] as ListedTail;
      throw damagedObject(store, key, "it does not continue the entries before it");
    }
    const erasures = [...head.erasures, ...objects.flatMap((object) => object.erasures)];
    return { head, packs, tail, erasures, nextIndex: chain.nextIndex };
  });
}

function tailMissing({ location }: ListableStore, index: number): ProglogError {
  return new ProglogError(
    "DATA_LOSS",
    `the tail object with entry ${index} is missing from the archive ${location}. Put it back, or restart the cluster's leader, which then uploads those entries again`,
  );
}

/**
 * Calls `use` with a listing. If either meets `DATA_LOSS`, the writer may have deleted an object
 * meanwhile, so the loss counts only if it repeats under the same `head`. Undefined if the place is
 * empty. `admit` can reject a `head` before its pages are read.
 */
export async function withListing<T>(
  store: ListableStore,
  options: CallOptions & { readonly admit?: (head: Head) => void },
  use: (listing: Listing) => Promise<T>,
): Promise<T | undefined> {
  const known = new Map<string, Page>();
  let failedToken: number | undefined;
  for (let attempt = 0; attempt < limits.viewAttemptsMax; attempt++) {
    // In this order: a tail object is deleted only after a `head` that no longer needs it.
    const listed = await listTail(store, options);
    const stored = await readHead(store, options);
    const token = stored?.head.token ?? 0;
    try {
      if (stored === undefined) {
        await requireEmpty(store, options);
        return undefined;
      }
      const { head } = stored;
      options.admit?.(head);
      const pages = await inParallel(head.pages, options, async (link) => {
        const page = known.get(pageKey(link)) ?? (await readPage(store, link, options));
        known.set(pageKey(link), page);
        return page;
      });
      const packs = [...pages.flatMap(({ rows }) => rows), ...head.rows];
      return await use({ ...stored, pages, packs, chain: chainOf(head, listed) });
    } catch (error) {
      const isLoss = error instanceof ProglogError && error.code === "DATA_LOSS";
      if (!isLoss || failedToken === token) throw error;
      failedToken = token;
    }
  }
  const message = `the archive ${store.location} changes too fast to be read: try again`;
  throw new ProglogError("UNAVAILABLE", message);
}

async function requireEmpty(store: ListableStore, { signal }: CallOptions): Promise<void> {
  for await (const object of store.list("", { signal })) {
    const { key } = object;
    if (key.startsWith(PROBE_PREFIX)) continue;
    if (key === HEAD_KEY || (nameInKey(key) ?? asTail(object)) !== undefined) {
      throw new ProglogError(
        "DATA_LOSS",
        `${store.location} has objects of an archive, but no ${HEAD_KEY}. Run "proglog archive verify --rebuild", or use another location`,
        { details: { key: HEAD_KEY, reason: "headless" } },
      );
    }
    throw new ProglogError(
      "CONFIGURATION",
      `${store.location} is neither an archive nor empty: it has "${printable(key)}". Use another location`,
    );
  }
}

/** Like `Promise.all` over the items, `catalogReadsMax` at a time. No call outlasts the result. */
export async function inParallel<T, R>(
  items: readonly T[],
  { signal }: CallOptions,
  call: (item: T) => Promise<R>,
): Promise<R[]> {
  // Each request listens to the signal, and Node warns of more than ten listeners.
  if (signal !== undefined) setMaxListeners(0, signal);
  const results: R[] = [];
  let next = 0;
  const work = async (): Promise<void> => {
    try {
      for (let at = next++; at < items.length; at = next++)
        results[at] = await call(items[at] as T);
    } finally {
      next = items.length;
    }
  };
  const workers = Array.from({ length: Math.min(items.length, limits.catalogReadsMax) }, work);
  await Promise.allSettled(workers);
  await Promise.all(workers);
  return results;
}
