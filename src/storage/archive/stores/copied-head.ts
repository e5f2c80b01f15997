/**
 * Finds `head` in an archive that was copied between different kinds of store. A directory store saves `head` in a file
 * named `head.<n>`, while other stores use the plain key `head`. A copied archive keeps the source's naming, and
 * copying over an older archive can leave both names. Every store must therefore be able to read both.
 */
import { concatBytes } from "#base";
import { epochOfHead, HEAD_KEY } from "../catalog/head.ts";
import { headBytesMax } from "../limits.ts";
import { once, rangeIn } from "./files.ts";
import type {
  CallOptions,
  GetOptions,
  StoredObject,
  StoreThreads,
  SwapOptions,
} from "./object-store.ts";
import { ForwardingStore } from "./object-store.ts";

const NUMBERED = /^(.+)\.([1-9]\d{0,14})$/;
/**
 * The version prefix used when a read of `head` returns the content of a `head.<n>` file. It is followed by the version
 * of the plain `head` object, if any, which `swap` needs as its condition.
 */
const COPIED = "copied:";

/** A file name of the form `<key>.<number>` in a directory store's root. Without the suffix, `number` is 0. */
export interface Numbered {
  readonly name: string;
  readonly key: string;
  readonly number: number;
}

export function numbered(name: string): Numbered {
  const [, key = name, number = "0"] = NUMBERED.exec(name) ?? [];
  return { name, key, number: Number(number) };
}

/**
 * Compares two encoded `head` objects, and returns true if `copied` is newer than `own`. The higher epoch wins, because
 * every writer increments the epoch before it changes the archive. The `<n>` in `head.<n>` cannot be used, because the
 * numbering restarts in each new directory.
 *
 * A damaged `head` counts as the newest. The reader then reports the damage instead of silently using the other `head`,
 * which may belong to an older backup.
 */
export function isCopyNewer(copied: Uint8Array, own: Uint8Array): boolean {
  return (epochOfHead(copied) ?? Infinity) > (epochOfHead(own) ?? Infinity);
}

/**
 * Wraps a bucket or tar file that may have been copied from a directory store, and so may contain `head.<n>` files. A
 * successful `swap` writes an object named just `head`, and then deletes the `head.<n>` files.
 */
export class CopiedHeadStore extends ForwardingStore {
  /** Jobs never access `head`, so they can use the inner store directly. */
  readonly threads: StoreThreads | undefined = this.inner.threads;
  /** The `head.<n>` files from the last listing, newest first. */
  #copies: readonly Numbered[] = [];
  /**
   * Whether the last read found `head` and no `head.<n>` files. Later reads then skip the listing that looks for such
   * files, because servers read `head` often.
   */
  #isAlone = false;

  override async get(key: string, options: GetOptions = {}): Promise<StoredObject | undefined> {
    if (key !== HEAD_KEY) return this.inner.get(key, options);
    const { signal } = options;
    const copies = this.#isAlone ? [] : await this.#listCopies({ signal });
    if (copies.length > 0) {
      // Read `head` before the `head.<n>` copies. The order matters because a concurrent `swap` writes `head` first,
      // and only then deletes the copies.
      const own = await this.#read(key, { signal });
      let copy = own;
      for (const { name } of copies) {
        const next = await this.#read(name, { signal });
        if (next !== undefined && (copy === undefined || isCopyNewer(next.bytes, copy.bytes))) {
          copy = next;
        }
      }
      if (copy !== undefined && copy !== own) {
        const { from, to } = rangeIn(copy.bytes.length, options);
        const chunks = once(copy.bytes.subarray(from, to));
        return { sizeBytes: copy.sizeBytes, version: COPIED + (own?.version ?? ""), chunks };
      }
    }
    const object = await this.inner.get(key, options);
    this.#isAlone = object !== undefined && copies.length === 0;
    return object;
  }

  override async swap(
    key: string,
    bytes: Uint8Array,
    expected: string | undefined,
    options?: SwapOptions,
  ): Promise<string | undefined> {
    const own = expected?.startsWith(COPIED)
      ? expected.slice(COPIED.length) || undefined
      : expected;
    const version = await this.inner.swap(key, bytes, own, options);
    if (key === HEAD_KEY && version !== undefined && this.#copies.length > 0) {
      const names = this.#copies.map(({ name }) => name);
      await this.inner.delete(names, options);
      this.#copies = [];
    }
    return version;
  }

  async #listCopies(options: CallOptions): Promise<readonly Numbered[]> {
    const copies: Numbered[] = [];
    for await (const { key } of this.inner.list(`${HEAD_KEY}.`, options)) {
      const file = numbered(key);
      if (file.key === HEAD_KEY) copies.push(file);
    }
    return (this.#copies = copies.sort((a, b) => b.number - a.number));
  }

  async #read(
    key: string,
    { signal }: CallOptions,
  ): Promise<(Omit<StoredObject, "chunks"> & { readonly bytes: Uint8Array }) | undefined> {
    const object = await this.inner.get(key, { range: { from: 0, to: headBytesMax }, signal });
    if (object === undefined) return undefined;
    const chunks: Uint8Array[] = [];
    for await (const chunk of object.chunks) chunks.push(chunk);
    return { sizeBytes: object.sizeBytes, version: object.version, bytes: concatBytes(chunks) };
  }
}
