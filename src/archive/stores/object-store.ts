/**
 * The place of an archive: a directory, a tar file or a prefix in S3. Keys are relative to it.
 *
 * Every failure is a `ProglogError`. `UNAVAILABLE` may pass, and a write that fails with it may
 * still take effect later. `CONFIGURATION` (credentials, a missing bucket) and `RESOURCE_EXHAUSTED`
 * (a full disk) need an operator. A store does not retry: its caller knows what may be repeated.
 */
export interface ObjectStore {
  /** For messages; it has no credentials. */
  readonly location: string;
  /** Whether `put` sends the MD5 of a body before its bytes, and reads a body without `md5` twice. */
  readonly needsMd5?: boolean;
  /** Undefined if there is no such object. A range that ends after the object is cut. */
  get(key: string, options?: GetOptions): Promise<StoredObject | undefined>;
  /** Resolves when the object is durable. It exists whole, or not at all. */
  put(key: string, body: ObjectBody, options?: CallOptions): Promise<void>;
  /**
   * Writes the object if it has the version `expected`, or with undefined, if it does not exist.
   * Returns its new version, or undefined if the condition failed.
   */
  swap(
    key: string,
    bytes: Uint8Array,
    expected: string | undefined,
    options?: CallOptions,
  ): Promise<string | undefined>;
  /** All objects whose keys begin with the prefix, in the order of their keys. */
  list(prefix: string, options?: CallOptions): AsyncIterable<ListedObject>;
  /** A missing object is no error. */
  delete(keys: readonly string[], options?: CallOptions): Promise<void>;
}

export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
}

export interface GetOptions extends CallOptions {
  /** The bytes `[from, to)`. Default: all. */
  readonly range?: { readonly from: number; readonly to: number } | undefined;
}

export interface StoredObject {
  /** The size of the whole object. */
  readonly sizeBytes: number;
  /** For `swap`. */
  readonly version: string;
  /** Read it once: to its end, or leave the loop. The chunks stay valid. */
  readonly chunks: AsyncIterable<Uint8Array>;
}

export interface ObjectBody {
  readonly sizeBytes: number;
  /** For a store with `needsMd5`, which keeps no object whose bytes have another digest. */
  readonly md5?: Uint8Array | undefined;
  /**
   * Each call yields the bytes from the beginning, so that an upload can be repeated. If they have
   * changed, it throws, at the latest after the last chunk; no object is stored then.
   */
  chunks(): AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

export interface ListedObject {
  readonly key: string;
  readonly sizeBytes: number;
}
