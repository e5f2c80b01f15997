import { type Clock, type JobRunner, ProglogError } from "#base";
import type { Disk } from "#storage/log";
import type { S3Address } from "./s3/address.ts";
import type { Credentials } from "./s3/credentials.ts";

/**
 * The storage that holds an archive: a directory, a tar file or an S3 prefix. Keys are relative to that location.
 *
 * Every failure is a `ProglogError`. `UNAVAILABLE` may be transient, and a write that fails with it may still take
 * effect later. `CONFIGURATION` (credentials, a missing bucket) and `RESOURCE_EXHAUSTED` (a full disk) need an
 * operator.
 *
 * A store does not retry, because only the caller can tell whether a request is safe to repeat. To retry reads, wrap
 * the store in `retryingStore`.
 */
export interface ObjectStore {
  /** The location as shown in messages. It contains no credentials. */
  readonly location: string;
  /** The shell-quoted location and flags, for the commands that error messages suggest. Default: the location alone. */
  readonly commandWords?: string | undefined;
  /**
   * Whether `put` must send the MD5 digest before the body. If the body has no `md5`, `put` then reads it twice: once
   * to hash it, and once to upload it.
   */
  readonly needsMd5?: boolean;
  /** Set if worker threads can access this store too. See `threads.ts`. */
  readonly threads?: StoreThreads | undefined;
  /** Reads an object, or returns undefined if it does not exist. A requested range is clamped to the object's size. */
  get(key: string, options?: GetOptions): Promise<StoredObject | undefined>;
  /** Resolves when the object is durable. It exists whole, or not at all. */
  put(key: string, body: ObjectBody, options?: CallOptions): Promise<void>;
  /**
   * Compare-and-swap: writes the object only if its version is `expected`, where undefined means that it must not
   * exist. Returns its new version, or undefined if the condition failed.
   */
  swap(
    key: string,
    bytes: Uint8Array,
    expected: string | undefined,
    options?: SwapOptions,
  ): Promise<string | undefined>;
  /**
   * Sets whether `swap` quotes ETags by default. Called after `checkConditions` has found a format with which the store
   * enforces `If-Match`.
   */
  setEtagForm?(form: EtagForm): void;
  /** All objects whose keys begin with the prefix, in any order. */
  list(prefix: string, options?: ListOptions): AsyncIterable<ListedObject>;
  /** Deleting a missing object is not an error. */
  delete(keys: readonly string[], options?: CallOptions): Promise<void>;
}

export type ReadableStore = Pick<ObjectStore, "get" | "location" | "commandWords" | "threads">;

export interface StoreThreads {
  readonly jobs: JobRunner;
  address(): Promise<StoreAddress>;
  /**
   * Set only in the simulator, where jobs run in the calling thread. They read from `disk`, and `bytesMin` overrides
   * `jobBytesMin`, so that small objects use jobs too.
   */
  readonly simulated?: { readonly disk: Disk; readonly bytesMin: number };
}

/**
 * Plain data from which a worker thread can open a store. For S3, it includes the credentials, region and clock skew at
 * the time the address was created.
 */
export type StoreAddress =
  | { readonly kind: "simulated"; readonly store: ObjectStore; readonly clock: Clock }
  | { readonly kind: "directory"; readonly root: string }
  | {
      readonly kind: "s3";
      readonly bucket: S3Address;
      readonly credentials: Credentials;
      readonly encryption: Readonly<Record<string, string>>;
      readonly skewMs: number;
    };

/**
 * Whether the error reports a *frozen* object: one that the store has moved to an offline storage class. The content is
 * not lost, but only an operator can make it readable again, so the error code is `CONFIGURATION`. `details.key` is the
 * object's key.
 */
export function isFrozen(error: unknown): error is ProglogError {
  return error instanceof ProglogError && error.details["frozen"] === "true";
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
}

/**
 * Whether the `If-Match` header contains the ETag as received, or without its quotes. Ceph RGW and DigitalOcean Spaces
 * return quoted ETags, but may reject a PUT whose `If-Match` includes the quotes.
 */
export type EtagForm = "verbatim" | "unquoted";

export interface SwapOptions extends CallOptions {
  readonly etagForm?: EtagForm | undefined;
}

/** Runs a step, and retries it after transient failures. */
export type Retry = <T>(step: () => Promise<T>) => Promise<T>;

export const NO_RETRY: Retry = (step) => step();

export interface ListOptions extends CallOptions {
  /** Wraps the request for each page, so that the caller can retry it. */
  readonly repeat?: Retry | undefined;
}

/** The bytes `[from, to)`. */
export interface ByteRange {
  readonly from: number;
  readonly to: number;
}

export interface GetOptions extends CallOptions {
  /** Default: the whole object. */
  readonly range?: ByteRange | undefined;
}

export interface StoredObject {
  /** The size of the whole object. */
  readonly sizeBytes: number;
  /** The version to pass to `swap` as its condition. */
  readonly version: string;
  /** Iterate exactly once, either to the end or by breaking out of the loop. The chunks stay valid afterwards. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

export interface ObjectBody {
  readonly sizeBytes: number;
  /** Used by stores with `needsMd5`, which reject the upload if the digest does not match. */
  readonly md5?: Uint8Array | undefined;
  /**
   * Each call yields the body from the beginning, so that an upload can be retried. If the underlying data has changed,
   * the iterator throws, at the latest after the last chunk. The upload then stores no object.
   */
  chunks(): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface ListedObject {
  readonly key: string;
  readonly sizeBytes: number;
}

/** Passes all calls to another store. A subclass replaces the ones that it changes. */
export class ForwardingStore implements ObjectStore {
  readonly location: string;
  readonly commandWords: string | undefined;
  readonly needsMd5: boolean;
  protected readonly inner: ObjectStore;

  constructor(inner: ObjectStore, commandWords: string | undefined = inner.commandWords) {
    this.inner = inner;
    this.location = inner.location;
    this.commandWords = commandWords;
    this.needsMd5 = inner.needsMd5 ?? false;
  }

  get(key: string, options?: GetOptions): Promise<StoredObject | undefined> {
    return this.inner.get(key, options);
  }

  put(key: string, body: ObjectBody, options?: CallOptions): Promise<void> {
    return this.inner.put(key, body, options);
  }

  swap(...call: Parameters<ObjectStore["swap"]>): Promise<string | undefined> {
    return this.inner.swap(...call);
  }

  setEtagForm(form: EtagForm): void {
    this.inner.setEtagForm?.(form);
  }

  list(prefix: string, options?: ListOptions): AsyncIterable<ListedObject> {
    return this.inner.list(prefix, options);
  }

  delete(keys: readonly string[], options?: CallOptions): Promise<void> {
    return this.inner.delete(keys, options);
  }
}
