import { open } from "node:fs/promises";
import { resolve } from "node:path";
import { printable, ProglogError } from "../../base/index.ts";
import { fileChunks, fileError, rangeIn } from "./files.ts";
import { tarObjectsMax } from "./limits.ts";
import type {
  CallOptions,
  GetOptions,
  ListedObject,
  ObjectStore,
  StoredObject,
} from "./object-store.ts";
import { throwIfAborted } from "./retry.ts";
import { BLOCK_BYTES, decodeHeader, END_BYTES, paddingBytes } from "./tar-format.ts";

type Members = ReadonlyMap<string, { readonly at: number; readonly sizeBytes: number }>;

/** Reads the objects of a tar file. A file that is cut anywhere is `DATA_LOSS`. */
export class TarReader implements ObjectStore {
  readonly location: string;
  readonly #path: string;
  #members: Members | undefined;

  constructor(path: string) {
    this.#path = resolve(path);
    this.location = printable(this.#path);
  }

  async get(key: string, options: GetOptions = {}): Promise<StoredObject | undefined> {
    const member = (await this.#index(options)).get(key);
    if (member === undefined) return undefined;
    const { at, sizeBytes } = member;
    const { from, to } = rangeIn(sizeBytes, options);
    const range = { from: at + from, to: at + to };
    const chunks = fileChunks(this.location, this.#path, range, options.signal);
    return { sizeBytes, version: String(at), chunks };
  }

  async *list(prefix: string, options: CallOptions = {}): AsyncGenerator<ListedObject> {
    const members = [...(await this.#index(options))].sort(([a], [b]) => (a < b ? -1 : 1));
    for (const [key, { sizeBytes }] of members) {
      if (key.startsWith(prefix)) yield { key, sizeBytes };
    }
  }

  put(): Promise<never> {
    return this.#refuseChange();
  }

  swap(): Promise<never> {
    return this.#refuseChange();
  }

  delete(): Promise<never> {
    return this.#refuseChange();
  }

  #refuseChange(): Promise<never> {
    const message = `the tar file ${this.location} cannot be changed. Unpack it into a directory, and use that`;
    return Promise.reject(new ProglogError("CONFIGURATION", message));
  }

  async #index({ signal }: CallOptions): Promise<Members> {
    throwIfAborted(signal);
    try {
      return (this.#members ??= await this.#readHeaders(signal));
    } catch (error) {
      throw fileError(this.location, error);
    }
  }

  async #readHeaders(signal: AbortSignal | undefined): Promise<Members> {
    const members = new Map<string, { at: number; sizeBytes: number }>();
    const blocks = Buffer.alloc(END_BYTES);
    const file = await open(this.#path, "r");
    try {
      for (let at = 0; members.size <= tarObjectsMax;) {
        throwIfAborted(signal);
        const { bytesRead } = await file.read(blocks, 0, END_BYTES, at);
        if (bytesRead < END_BYTES) throw this.#damaged("is cut: it has no end mark");
        if (blocks.every((byte) => byte === 0)) return members;
        const header = decodeHeader(blocks.subarray(0, BLOCK_BYTES));
        if (header === undefined && at === 0) {
          throw this.#damaged("does not begin like a tar file; decompress it if it is compressed");
        }
        if (header === undefined) throw this.#damaged(`is damaged at byte ${at}`);
        const { name, sizeBytes } = header;
        at += BLOCK_BYTES;
        if (header.isFile) members.set(name, { at, sizeBytes });
        at += sizeBytes + paddingBytes(sizeBytes);
      }
      throw this.#damaged(`has more than ${tarObjectsMax} files`);
    } finally {
      await file.close();
    }
  }

  #damaged(what: string): ProglogError {
    return new ProglogError("DATA_LOSS", `${this.location} ${what}. It is not a complete backup`);
  }
}
