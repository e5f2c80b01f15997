import { createHash } from "node:crypto";
import { concatBytes, ProglogError, throwIfAborted, unlessAborted } from "#base";
import { once } from "../stores/files.ts";
import type {
  CallOptions,
  GetOptions,
  ListedObject,
  ListOptions,
  ObjectBody,
  ObjectStore,
  StoredObject,
} from "../stores/object-store.ts";

export interface StoreRequest {
  readonly method: "get" | "put" | "swap" | "list" | "delete";
  /** The object key. For `list` it is the prefix, and for `delete` all keys, separated by spaces. */
  readonly key: string;
  readonly signal: AbortSignal | undefined;
}

/**
 * Intercepts requests to the store. `carryOut` executes the request. Throw before calling it to reject the request,
 * throw afterwards to lose the response, or wait to delay either.
 */
export type Interceptor = <T>(request: StoreRequest, carryOut: () => T) => Promise<T>;

/** The error of a store that does not respond. */
export function storeDown(): ProglogError {
  return new ProglogError("UNAVAILABLE", "the in-memory store is not responding");
}

/** An in-memory store that imitates S3's conditional writes, MD5 checks and paginated listings. */
export class MemoryStore implements ObjectStore {
  readonly location: string = "memory://archive";
  readonly needsMd5: boolean = true;
  /** Tests may read, change and delete objects here. */
  readonly objects: Map<string, Uint8Array>;
  intercept: Interceptor | undefined;
  /** The number of requests so far. */
  requests = 0;
  /** The maximum number of keys per listing page. */
  pageKeysMax = 1_000;
  /** Determines the listing order. It must return a distinct value for each key. */
  sortKeyOf: (key: string) => string = (key) => key;

  /** Pass the same `objects` to several stores to simulate clients of one bucket. Faults are injected per client. */
  constructor(objects: Map<string, Uint8Array> = new Map()) {
    this.objects = objects;
  }

  /** A snapshot of the store, unaffected by later changes. */
  copy(): MemoryStore {
    return new MemoryStore(new Map(this.objects));
  }

  keys(prefix = ""): string[] {
    return [...this.objects.keys()].filter((key) => key.startsWith(prefix)).sort();
  }

  get(key: string, options: GetOptions = {}): Promise<StoredObject | undefined> {
    return this.#request("get", key, options, () => {
      const bytes = this.objects.get(key);
      if (bytes === undefined) return undefined;
      const part = bytes.slice(options.range?.from, options.range?.to);
      return {
        sizeBytes: bytes.length,
        get version() {
          return versionOf(bytes);
        },
        chunks: once(part),
      };
    });
  }

  async put(key: string, body: ObjectBody, options: CallOptions = {}): Promise<void> {
    const chunks: Uint8Array[] = [];
    for await (const chunk of body.chunks()) chunks.push(new Uint8Array(chunk));
    const bytes = concatBytes(chunks);
    await this.#request("put", key, options, () => {
      const { sizeBytes, md5 } = body;
      if (bytes.length !== sizeBytes || (md5 !== undefined && !md5Of(bytes).equals(md5))) {
        throw new ProglogError(
          "UNAVAILABLE",
          `the bytes of ${key} changed while they were being stored`,
        );
      }
      this.objects.set(key, bytes);
    });
  }

  swap(
    key: string,
    bytes: Uint8Array,
    expected: string | undefined,
    options: CallOptions = {},
  ): Promise<string | undefined> {
    const copy = new Uint8Array(bytes);
    return this.#request("swap", key, options, () => {
      const present = this.objects.get(key);
      if ((present && versionOf(present)) !== expected) return undefined;
      this.objects.set(key, copy);
      return versionOf(copy);
    });
  }

  async *list(prefix: string, options: ListOptions = {}): AsyncGenerator<ListedObject> {
    const repeat: NonNullable<ListOptions["repeat"]> = options.repeat ?? ((request) => request());
    for (let after = ""; ;) {
      const { page, hasMore } = await repeat(() =>
        this.#request("list", prefix, options, () => {
          const keys = this.keys(prefix)
            .map((key) => ({ key, at: this.sortKeyOf(key) }))
            .filter(({ at }) => at > after)
            .sort((a, b) => (a.at < b.at ? -1 : 1));
          const page = keys
            .slice(0, this.pageKeysMax)
            .map(({ key }) => ({ key, sizeBytes: this.objects.get(key)?.length ?? 0 }));
          return { page, hasMore: keys.length > page.length };
        }),
      );
      yield* page;
      if (!hasMore) return;
      after = this.sortKeyOf(page.at(-1)?.key ?? "");
    }
  }

  delete(keys: readonly string[], options: CallOptions = {}): Promise<void> {
    const copy = [...keys];
    return this.#request("delete", copy.join(" "), options, () => {
      for (const key of copy) this.objects.delete(key);
    });
  }

  async #request<T>(
    method: StoreRequest["method"],
    key: string,
    { signal }: CallOptions,
    carryOut: () => T,
  ): Promise<T> {
    throwIfAborted(signal);
    this.requests += 1;
    if (this.intercept === undefined) return carryOut();
    const response = this.intercept({ method, key, signal }, carryOut);
    // As over a network, a cancelled request may still take effect.
    return unlessAborted(response, signal);
  }
}

function md5Of(bytes: Uint8Array): Buffer {
  return createHash("md5").update(bytes).digest();
}

/** Computes an object's version. Like an S3 ETag, the version depends only on the content. */
function versionOf(bytes: Uint8Array): string {
  return md5Of(bytes).toString("hex");
}
