import {
  assert,
  hasCode,
  ProglogError,
  randomId,
  Semaphore,
  systemClock,
  systemRandom,
} from "#base";
import type { Clock, Random } from "#base";
import * as limits from "../limits.ts";
import type { Pack } from "../packs/pack.ts";
import { keyOf } from "../packs/row.ts";
import type { Row, RowName } from "../packs/row.ts";
import type { SpoolOptions } from "../packs/spool.ts";
import { checkInThread, isMissingObject, readObject } from "../packs/stored.ts";
import { putObject } from "../packs/upload-jobs.ts";
import { bodyOf } from "../stores/body.ts";
import type { ObjectStore, Retry } from "../stores/object-store.ts";
import { retrying, retryingStore } from "../stores/retry.ts";
import type { RetryingStoreOptions } from "../stores/retry.ts";
import { encodeHead, HEAD_KEY, readHead, readHeadSummary } from "./head.ts";
import type { ArchiveKind, Head } from "./head.ts";
import { pageKey } from "./keys.ts";
import { newPage, paginate } from "./pages.ts";
import type { Page } from "./pages.ts";

export interface CatalogPorts extends SpoolOptions {
  readonly store: ObjectStore;
  readonly random: Random;
  readonly signal?: AbortSignal | undefined;
  /** Runs a step with retries. A server gives up sooner than a CLI command, and then starts over. */
  readonly retry: Retry;
  readonly pageRowsMax?: number | undefined;
  /**
   * Whether tiering is on. The writer may then set `isOnlyCopy` at any time, even between uploading a pack and listing
   * it.
   */
  readonly tiers?: boolean | undefined;
}

/** What a command needs to read or change an archive. */
export interface CommandOptions extends SpoolOptions {
  readonly store: ObjectStore;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
  readonly signal?: AbortSignal | undefined;
  /** Called before each backoff while a store or a server does not respond. */
  readonly onRetry?: ((error: ProglogError, waitMs: number) => void) | undefined;
  /** Default: `commandRetriesMsMax`. */
  readonly giveUpAfterMs?: number | undefined;
}

export function commandPorts(
  options: CommandOptions & Pick<RetryingStoreOptions, "sharesProgress">,
): CatalogPorts {
  const { store, signal, onRetry, clock = systemClock, random = systemRandom } = options;
  const { giveUpAfterMs = limits.commandRetriesMsMax, sharesProgress } = options;
  const retries = { clock, random, signal, onRetry, giveUpAfterMs };
  return {
    store: retryingStore(store, { ...retries, sharesProgress }),
    random,
    signal,
    spoolDirectories: options.spoolDirectories,
    retry: (step) => retrying(step, retries),
  };
}

export interface CatalogState {
  readonly head: Head;
  readonly pages: readonly Page[];
  readonly packs: readonly Row[];
}

export type CatalogChange = Partial<
  Pick<Head, "epoch" | "kind" | "owner" | "goalIndex" | "isFirstUpload" | "tails" | "erasures"> &
    Pick<Head, "isOnlyCopy" | "isReserved" | "verifiedEnd" | "lostPacks"> &
    Pick<CatalogState, "packs">
>;

/** The state of a location without an archive. */
export function emptyState(kind: ArchiveKind, owner: string, random: Random): CatalogState {
  const numbers = { token: 0, epoch: 0, packsEnd: 0, featureLevel: 0, goalIndex: 0 };
  const lists = { pages: [], rows: [], tails: [], erasures: [], lostPacks: [] };
  const head = {
    archiveId: randomId(random),
    kind,
    owner,
    isFirstUpload: false,
    isOnlyCopy: false,
    isReserved: false,
    verifiedEnd: 0,
    ...numbers,
    ...lists,
  };
  return { head, pages: [], packs: [] };
}

/** Whether an error says that another writer has claimed the archive. */
export function isDeposed(error: unknown): boolean {
  return error instanceof ProglogError && error.details["reason"] === "deposed";
}

export function deposed({ location }: Pick<ObjectStore, "location">): ProglogError {
  return new ProglogError(
    "LOCKED",
    `another process has claimed the archive ${location}, or has deleted it. Run only one writer at a time`,
    { details: { reason: "deposed" } },
  );
}

/**
 * An archive as the writer of one epoch knows it, and that writer's only way to change `head`.
 *
 * A swap without a response may have taken effect, or may do so later. Until that is known, the writer has no version
 * for its next swap, and cannot tell whether the new packs are garbage. So at most one swap has an unknown outcome, and
 * every `update` and sweep first *settles* it: it repeats the same bytes with the same condition. If the condition
 * fails, the random token in the stored `head` shows whether an earlier attempt or another writer has replaced it.
 */
export class Catalog {
  readonly ports: CatalogPorts;
  /** The store may have packs or pages that `head` does not list. */
  hasGarbage = true;
  readonly #lock = new Semaphore(1);
  /** The keys of packs that their uploader may still list. A sweep must not delete them. */
  readonly #uploads = new Set<string>();
  /** The serials of packs that are still being built. They become uploads, so a sweep must not delete them either. */
  readonly #reserved = new Set<number>();
  #state: CatalogState;
  #version: string | undefined;
  #unsettled: { readonly state: CatalogState; readonly bytes: Uint8Array } | undefined;
  #serial = 0;

  /** `version` is that of the stored `head`; undefined if there is none. */
  constructor(ports: CatalogPorts, state: CatalogState, version: string | undefined) {
    this.ports = { ...ports, retry: (step) => ports.retry(() => this.#asOwner(step)) };
    this.#state = state;
    this.#version = version;
  }

  /** The last `head` that is known to be stored. */
  get head(): Head {
    return this.#state.head;
  }

  get packs(): readonly Row[] {
    return this.#state.packs;
  }

  get pages(): readonly Page[] {
    return this.#state.pages;
  }

  /** Whether packs are read back after upload, because they are or will be the only copy of their entries. */
  get verifies(): boolean {
    return this.head.isOnlyCopy || this.ports.tiers === true;
  }

  /** Stores a lost page again. Its bytes are the same as before. */
  async restorePage({ link, rows }: Page): Promise<void> {
    const { store, retry, signal } = this.ports;
    await retry(() => store.put(pageKey(link), bodyOf(newPage(rows, link).bytes), { signal }));
  }

  /** Stores a pack under a new name. Call `release` when `update` has listed it, or never will. */
  async upload(pack: Pack): Promise<Row> {
    const { store, retry, signal } = this.ports;
    const named = pack.named(pack.name ?? this.reserveName());
    const { key, row } = named;
    const wasReserved = this.#reserved.delete(row.serial);
    assert(wasReserved, "the name of a new pack is reserved");
    this.#uploads.add(key);
    try {
      await retry(() => putObject(store, named, signal));
      // This pack replaces a listed one, whose entries may be evicted already. The task `verify`
      // reads only packs after `verifiedEnd`, and the sweep deletes the old pack. So the new one
      // must be read back before it is listed.
      if (this.verifies && row.before.index < this.head.packsEnd) await this.#readBack(row);
    } catch (error) {
      this.release(row);
      throw error;
    } finally {
      await pack.release?.();
    }
    return row;
  }

  /** Stops protecting an uploaded pack from sweeps. Also call this for a pack that was removed from `head`. */
  release(row: Row): void {
    this.#uploads.delete(keyOf(row));
    if (this.packs.lastIndexOf(row) < 0) this.hasGarbage = true;
  }

  /**
   * Replaces `head`. Throws `deposed` if another writer has replaced it. After any other error, the
   * change may still take effect.
   */
  update(change: (state: CatalogState) => CatalogChange): Promise<void> {
    return this.#lock.run(async () => {
      await this.#settle();
      const { packs = this.packs, ...fields } = change(this.#state);
      const { pages, rows } = await this.#storePages(packs);
      const last = packs.at(-1);
      const packsEnd = last?.after.index ?? 0;
      const head: Head = {
        ...this.head,
        ...fields,
        token: randomId(this.ports.random),
        packsEnd,
        featureLevel: last?.featureLevel ?? 0,
        pages: pages.map(({ link }) => link),
        rows,
        tails: (fields.tails ?? this.head.tails).filter(({ end }) => end > packsEnd),
      };
      this.#unsettled = { state: { head, pages, packs }, bytes: encodeHead(head) };
      await this.#settle();
    });
  }

  /** Completes an `update` whose outcome is unknown. */
  settle(): Promise<void> {
    return this.#lock.run(() => this.#settle());
  }

  /** Throws `deposed` unless the stored `head` still has this epoch. */
  async confirm(): Promise<void> {
    const { store, signal } = this.ports;
    const stored = await readHeadSummary(store, { signal });
    const { archiveId, epoch } = this.head;
    if (stored?.archiveId !== archiveId || stored.epoch !== epoch) throw deposed(store);
  }

  /**
   * For a sweep: the current `head`, and a test for packs and pages that no `head` will ever list again. The test
   * matches every object except the listed ones, the uploads in progress, the reserved names, and those that this
   * writer names later.
   *
   * The test would also match the objects of a successor. So the sweep must `confirm` the epoch after it has listed the
   * store.
   */
  snapshot(): Promise<{ head: Head; isUnused: (key: string, name: RowName) => boolean }> {
    return this.#lock.run(async () => {
      // Settle first, or the packs of a `head` write that takes effect later would count as unused.
      await this.#settle();
      const { head, packs } = this.#state;
      const used = new Set([...packs.map(keyOf), ...head.pages.map(pageKey), ...this.#uploads]);
      const lastSerial = this.#serial;
      const reserved = new Set(this.#reserved);
      const isLater = ({ epoch, serial }: RowName): boolean =>
        epoch === head.epoch && (serial > lastSerial || reserved.has(serial));
      return { head, isUnused: (key, name) => !isLater(name) && !used.has(key) };
    });
  }

  /**
   * Distinguishes a lost object from a deposed writer. A successor deletes the packs that it replaces, so a missing
   * object is lost only if this writer's epoch is still the current one.
   */
  async #asOwner<T>(step: () => Promise<T>): Promise<T> {
    try {
      return await step();
    } catch (error) {
      if (isMissingObject(error)) await this.confirm();
      throw error;
    }
  }

  async #readBack(row: Row): Promise<void> {
    const checking = checkInThread(this.ports, row, Infinity);
    if (checking !== undefined && (await checking) === true) return;
    try {
      await this.ports.retry(() => readObject(this.ports, row, { frames: () => undefined }));
    } catch (error) {
      if (!hasCode(error, "DATA_LOSS")) throw error;
      const message = `${keyOf(row)} was missing or damaged when it was read back from ${this.ports.store.location} after the upload`;
      throw new ProglogError("UNAVAILABLE", message, { cause: error });
    }
  }

  /**
   * Reserves a name for a pack that needs one before `upload`. Call `endReservations` when no such pack will be
   * uploaded.
   */
  reserveName(): RowName {
    const name = this.#newName();
    this.#reserved.add(name.serial);
    return name;
  }

  /** Ends all reservations, which is safe because only a `PackRun` reserves names, and an archive has one at a time. */
  endReservations(): void {
    this.#reserved.clear();
  }

  #newName(): RowName {
    this.#serial += 1;
    return { epoch: this.head.epoch, serial: this.#serial };
  }

  async #storePages(
    packs: readonly Row[],
  ): Promise<Pick<CatalogState, "pages"> & Pick<Head, "rows">> {
    const { store, retry, signal, pageRowsMax = limits.pageRowsMax } = this.ports;
    // A claim changes no rows. It must store no page, because the name would have the epoch of the previous writer, and
    // could overwrite a page of that writer.
    if (packs === this.packs) return { pages: this.#state.pages, rows: this.head.rows };
    const divided = paginate(packs, this.#state.pages, pageRowsMax);
    const pages: Page[] = [];
    for (const { rows, same } of divided.pages) {
      if (same !== undefined) {
        pages.push(same);
        continue;
      }
      const { page, bytes } = newPage(rows, this.#newName());
      await retry(() => store.put(pageKey(page.link), bodyOf(bytes), { signal }));
      pages.push(page);
    }
    return { pages, rows: divided.rest };
  }

  async #settle(): Promise<void> {
    if (this.#unsettled === undefined) return;
    const { store, retry, signal } = this.ports;
    const { state, bytes } = this.#unsettled;
    this.#version = await retry(async () => {
      const version = await store.swap(HEAD_KEY, bytes, this.#version, { signal });
      if (version !== undefined) return version;
      // The condition also fails if an earlier attempt of this write has taken effect.
      const stored = await readHead(store, { signal });
      if (stored?.head.token !== state.head.token) throw deposed(store);
      return stored.version;
    });
    this.#state = state;
    this.#unsettled = undefined;
  }
}
