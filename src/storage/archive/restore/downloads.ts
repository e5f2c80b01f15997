import { hasCode } from "#base";
import { memoryPlan } from "#memory";
import { commandPorts } from "../catalog/catalog.ts";
import type { CommandOptions } from "../catalog/catalog.ts";
import { asTail } from "../catalog/keys.ts";
import { keyOf, objectBytes, objectOf } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import { once } from "../stores/files.ts";
import type {
  GetOptions,
  ListedObject,
  ListOptions,
  StoredObject,
} from "../stores/object-store.ts";
import { ForwardingStore } from "../stores/object-store.ts";

interface Kept {
  readonly sizeBytes: number;
  /** The downloaded object. Resolves with undefined if the object is missing, or if its size is not `sizeBytes`. */
  readonly whole: Promise<{ readonly bytes: Uint8Array; readonly of: StoredObject } | undefined>;
}

/**
 * A caching store for one restore or verification. A restore reads each tail object several times: to get its metadata,
 * to compute the log state at the target, and to copy its entries. Packs and tail objects never change, so they are
 * downloaded once and kept in memory, up to `restoreKeptBytes`. Objects that do not fit are read from the store each
 * time.
 */
export class Downloads extends ForwardingStore {
  readonly #kept = new Map<string, Kept>();
  /**
   * The size of each tail object seen in a store listing, by key. The first range read of such an object downloads and
   * caches the whole object.
   */
  readonly #tailBytes = new Map<string, number>();
  readonly #suspectKeys = new Set<string>();
  #keptBytes = 0;

  /** Wraps `options.store` in a download cache. Returns the store unchanged if it is already wrapped. */
  static of(options: CommandOptions): Downloads {
    const { store } = options;
    return store instanceof Downloads ? store : new Downloads(commandPorts(options).store);
  }

  override async get(key: string, options: GetOptions = {}): Promise<StoredObject | undefined> {
    const sizeBytes = this.#tailBytes.get(key);
    if (sizeBytes !== undefined) {
      this.#fetch({ key, sizeBytes }, memoryPlan().restoreKeptBytes, options.signal);
    }
    const whole = await this.#kept.get(key)?.whole;
    if (whole === undefined) return this.inner.get(key, options);
    const { bytes, of } = whole;
    return {
      sizeBytes: bytes.length,
      get version() {
        return of.version;
      },
      chunks: once(bytes.subarray(options.range?.from, options.range?.to)),
    };
  }

  override async *list(prefix: string, options?: ListOptions): AsyncGenerator<ListedObject> {
    for await (const object of this.inner.list(prefix, options)) {
      if (asTail(object) !== undefined) this.#tailBytes.set(object.key, object.sizeBytes);
      yield object;
    }
  }

  /** Begins the download of an object that will be read more than once. */
  keep(row: Row, signal: AbortSignal | undefined): void {
    this.#fetch(objectOf(row), memoryPlan().restoreKeptBytes, signal);
  }

  /**
   * Calls `read` to process the object `rows[0]`, and then evicts that object from the cache. Meanwhile, the following
   * objects in `rows` are prefetched, up to `restoreReadAheadBytes`.
   */
  async inOrder(
    rows: readonly Row[],
    signal: AbortSignal,
    read: () => Promise<void>,
  ): Promise<void> {
    let aheadBytes = 0;
    for (const row of rows) {
      aheadBytes += objectBytes(row);
      if (aheadBytes > memoryPlan().restoreReadAheadBytes) break;
      const bytesMax = memoryPlan().restoreKeptBytes + memoryPlan().restoreReadAheadBytes;
      this.#fetch(objectOf(row), bytesMax, signal);
    }
    await read();
    if (rows[0] !== undefined) this.#forget(keyOf(rows[0]));
  }

  /**
   * If `error` reports damage in a cached object, evicts the object and returns true, so that the caller can retry with
   * a fresh download. The cached copy may have been corrupted in transit. Each object gets only one such retry.
   */
  evictIfSuspect(error: unknown): boolean {
    if (!hasCode(error, "DATA_LOSS")) return false;
    const { key = "" } = error.details;
    if (!this.#kept.has(key) || this.#suspectKeys.has(key)) return false;
    this.#suspectKeys.add(key);
    this.#forget(key);
    return true;
  }

  /** Waits until the downloads of all cached objects have succeeded or failed. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.#kept.values()].map(({ whole }) => whole));
  }

  #fetch(object: ListedObject, bytesMax: number, signal: AbortSignal | undefined): void {
    const { key, sizeBytes } = object;
    if (this.#kept.has(key) || this.#keptBytes + sizeBytes > bytesMax) return;
    const whole = this.#download(object, signal);
    this.#kept.set(key, { sizeBytes, whole });
    this.#keptBytes += sizeBytes;
    // Failures are not cached, so the next reader tries the store again.
    const forget = (): void => this.#forget(key);
    void whole.then((found) => found ?? forget(), forget);
  }

  async #download(
    { key, sizeBytes }: ListedObject,
    signal: AbortSignal | undefined,
  ): Kept["whole"] {
    const of = await this.inner.get(key, { signal });
    if (of === undefined) return undefined;
    const bytes = new Uint8Array(sizeBytes);
    let at = 0;
    for await (const chunk of of.chunks) {
      if (of.sizeBytes !== sizeBytes || at + chunk.length > sizeBytes) return undefined;
      bytes.set(chunk, at);
      at += chunk.length;
    }
    return at === sizeBytes ? { bytes, of } : undefined;
  }

  #forget(key: string): void {
    this.#keptBytes -= this.#kept.get(key)?.sizeBytes ?? 0;
    this.#kept.delete(key);
  }
}
