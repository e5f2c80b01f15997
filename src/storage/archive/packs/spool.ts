/**
 * Buffers the frames of a pack in a temporary file (a *spool*) if they cannot be reread from the local log. They cannot
 * be streamed straight to the store, because an upload needs the size and MD5 up front, and may be retried.
 *
 * The file is unlinked before the first write, so a crash leaves no records behind. It is encrypted with a key that
 * exists only in memory, because its disk may be less protected than the archive. AES-GCM also detects damage.
 */
import { createCipheriv, createDecipheriv, randomBytes } from "node:crypto";
import { type FileHandle, open, statfs, unlink } from "node:fs/promises";
import { join } from "node:path";
import { errorText, freeChunk, NOT_RETRYABLE, printable, ProglogError, putU64 } from "#base";
import { freeBytesOf } from "#storage/log";
import * as limits from "../limits.ts";
import { inPool } from "../stores/files.ts";

const CIPHER = "aes-256-gcm";
const KEY_BYTES = 32;
const NONCE_BYTES = 12;
/**
 * The `statfs` type of Linux's tmpfs. Spooling to a tmpfs saves no memory, because its files count against the memory
 * limit.
 */
export const TMPFS = 0x01021994;

export interface SpoolOptions {
  /**
   * The file is created in the first of these directories that is on a writable disk with enough space. If there is
   * none, packs stay in memory.
   */
  readonly spoolDirectories?: readonly string[] | undefined;
}

interface SpoolFile {
  readonly directory: string;
  readonly handle: FileHandle;
  readonly key: Buffer;
}

/** A block of `spoolBlockBytes` bytes in the file. */
interface Block {
  readonly file: SpoolFile;
  readonly position: number;
  readonly tag: Buffer;
}

export class PackSpool {
  readonly #directories: readonly string[];
  readonly #parts: (Uint8Array | Block)[] = [];
  #sizeBytes = 0;
  #file: Promise<SpoolFile | undefined> | undefined;
  #fileBytes = 0;
  /** The incomplete last block. When it is full, it is written to the file and added to `#parts`. */
  #buffer: Buffer | undefined;
  #bufferedBytes = 0;

  private constructor({ spoolDirectories = [] }: SpoolOptions) {
    this.#directories = spoolDirectories;
  }

  /**
   * Calls `build` with a new spool. If `build` returns an object, that object takes ownership of the spool and must
   * close it. If `build` throws or returns anything else, the spool is closed here.
   */
  static async with<T>(options: SpoolOptions, build: (spool: PackSpool) => Promise<T>): Promise<T> {
    const spool = new PackSpool(options);
    let result: T | undefined;
    try {
      return (result = await build(spool));
    } finally {
      if (typeof result !== "object") await spool.close();
    }
  }

  /**
   * Appends bytes to the spool. The spool may keep a reference to `bytes`, so the caller must not reuse the buffer.
   * Await each call before making the next.
   */
  async add(bytes: Uint8Array): Promise<void> {
    this.#sizeBytes += bytes.length;
    const isSmall = this.#sizeBytes <= limits.spoolMemoryBytesMax;
    const file = isSmall ? undefined : await (this.#file ??= openInFirst(this.#directories));
    if (file === undefined) {
      this.#parts.push(bytes);
      return;
    }
    const buffer = (this.#buffer ??= Buffer.allocUnsafeSlow(limits.spoolBlockBytes));
    for (let at = 0; at < bytes.length;) {
      const slice = bytes.subarray(at, at + buffer.length - this.#bufferedBytes);
      buffer.set(slice, this.#bufferedBytes);
      at += slice.length;
      this.#bufferedBytes = (this.#bufferedBytes + slice.length) % buffer.length;
      if (this.#bufferedBytes === 0) this.#parts.push(await this.#write(file, buffer));
    }
  }

  /**
   * Yields the spooled bytes from the beginning. If the temporary file is damaged, this throws a non-retryable
   * `UNAVAILABLE`, and the caller must rebuild the pack.
   */
  async *chunks(): AsyncGenerator<Uint8Array> {
    for (const part of this.#parts) yield "tag" in part ? await readBlock(part) : part;
    if (this.#buffer !== undefined) yield this.#buffer.subarray(0, this.#bufferedBytes);
  }

  /** Never rejects. */
  async close(): Promise<void> {
    const file = await this.#file;
    if (file !== undefined) await inPool(() => file.handle.close()).catch(() => undefined);
  }

  /**
   * Encrypts a block and writes it to the file. If the write fails, returns a copy of the bytes to keep in memory
   * instead, because a full disk must not stop an erasure or a backup.
   */
  async #write(file: SpoolFile, bytes: Buffer): Promise<Block | Uint8Array> {
    const { length } = bytes;
    const position = this.#fileBytes;
    // Advance even if the write fails, so that no nonce is used twice.
    this.#fileBytes += length;
    const cipher = createCipheriv(CIPHER, file.key, nonceAt(position));
    const encrypted = cipher.update(bytes);
    cipher.final();
    const writing = inPool(() => file.handle.write(encrypted, 0, length, position));
    const written = await writing.catch(() => undefined);
    freeChunk(encrypted);
    if (written?.bytesWritten !== length) return new Uint8Array(bytes);
    return { file, position, tag: cipher.getAuthTag() };
  }
}

async function readBlock({ file, position, tag }: Block): Promise<Uint8Array> {
  const encrypted = Buffer.allocUnsafeSlow(limits.spoolBlockBytes);
  try {
    const read = await inPool(() => file.handle.read(encrypted, 0, encrypted.length, position));
    const decipher = createDecipheriv(CIPHER, file.key, nonceAt(position));
    decipher.setAuthTag(tag);
    const bytes = decipher.update(encrypted.subarray(0, read.bytesRead));
    decipher.final();
    return bytes;
  } catch (cause) {
    const message = `a temporary file in ${printable(file.directory)} is damaged or unreadable (${errorText(cause)}). Check that disk`;
    throw new ProglogError("UNAVAILABLE", message, { details: NOT_RETRYABLE, cause });
  } finally {
    freeChunk(encrypted);
  }
}

function nonceAt(position: number): Uint8Array {
  const nonce = new Uint8Array(NONCE_BYTES);
  putU64(nonce, 0, position);
  return nonce;
}

/** Whether one of the directories can take a spool file now. */
export async function canSpoolIn(directories: readonly string[]): Promise<boolean> {
  const file = await openInFirst(directories);
  await file?.handle.close();
  return file !== undefined;
}

async function openInFirst(directories: readonly string[]): Promise<SpoolFile | undefined> {
  for (const directory of directories) {
    const handle = await inPool(() => openUnlinked(directory)).catch(() => undefined);
    if (handle !== undefined) return { directory, handle, key: randomBytes(KEY_BYTES) };
  }
  return undefined;
}

async function openUnlinked(directory: string): Promise<FileHandle | undefined> {
  const stats = await statfs(directory);
  if (stats.type === TMPFS || freeBytesOf(stats) < limits.spoolFreeBytesMin) return undefined;
  const path = join(directory, `.proglog-pack-${randomBytes(8).toString("hex")}`);
  const handle = await open(path, "wx+", 0o600);
  try {
    await unlink(path);
    return handle;
  } catch (error) {
    await handle.close();
    throw error;
  }
}
