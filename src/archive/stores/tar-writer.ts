import { randomUUID } from "node:crypto";
import * as fs from "node:fs/promises";
import { dirname, resolve } from "node:path";
import { type Clock, printable, ProglogError, Semaphore } from "../../base/index.ts";
import { syncDirectory } from "../../log/index.ts";
import { checkedChunks } from "./body.ts";
import { FILE_MODE, fileError, unlessMissing } from "./files.ts";
import type { CallOptions, ObjectBody } from "./object-store.ts";
import { encodeHeader, END_BYTES, paddingBytes } from "./tar-format.ts";

/** Where the bytes of a tar file go. */
export interface TarOutput {
  readonly location: string;
  /** Resolves when more may be written. */
  write(bytes: Uint8Array): Promise<void>;
  /** Makes the complete file durable, and gives it its name. */
  commit(): Promise<void>;
  /** Removes what was not committed, if it can. */
  close(): Promise<void>;
}

/** Writes objects into a tar file, one after the other. After a failure, every call fails. */
export class TarWriter implements AsyncDisposable {
  readonly location: string;
  readonly #output: TarOutput;
  readonly #clock: Clock;
  readonly #turns = new Semaphore(1);
  #failure: Error | undefined;

  constructor(output: TarOutput, clock: Clock) {
    this.location = output.location;
    this.#output = output;
    this.#clock = clock;
  }

  put(key: string, body: ObjectBody, { signal }: CallOptions = {}): Promise<void> {
    return this.#inTurn(async () => {
      await this.#output.write(encodeHeader(key, body.sizeBytes, FILE_MODE, this.#clock.now()));
      for await (const chunk of checkedChunks(key, body, signal)) await this.#output.write(chunk);
      await this.#output.write(new Uint8Array(paddingBytes(body.sizeBytes)));
    });
  }

  /** Writes the end mark, without which no reader accepts the file. */
  finish(): Promise<void> {
    return this.#inTurn(async () => {
      await this.#output.write(new Uint8Array(END_BYTES));
      await this.#output.commit();
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#output.close();
  }

  #inTurn(write: () => Promise<void>): Promise<void> {
    return this.#turns.run(async () => {
      if (this.#failure !== undefined) throw this.#failure;
      try {
        await write();
      } catch (cause) {
        const error = fileError(this.location, cause) as Error;
        // A part of the object is written, so a retry cannot succeed.
        const isPassing = error instanceof ProglogError && error.code === "UNAVAILABLE";
        this.#failure = isPassing ? new ProglogError("STORAGE_FAILED", error.message) : error;
        throw this.#failure;
      }
    });
  }
}

/** A new file. It has another name until it is complete, and never replaces an existing file. */
export async function tarFileOutput(path: string): Promise<TarOutput> {
  const whole = resolve(path);
  const location = printable(whole);
  const partial = `${whole}.${randomUUID().slice(0, 8)}.partial`;
  const refuseExisting = async (): Promise<void> => {
    if ((await fs.lstat(whole).catch(unlessMissing)) === undefined) return;
    throw new ProglogError(
      "CONFIGURATION",
      `${location} exists, and a tar file cannot be continued. Use another name, or a directory for incremental backups`,
    );
  };
  try {
    await refuseExisting();
    const file = await fs.open(partial, "wx", FILE_MODE);
    return {
      location,
      write: (bytes) => file.writeFile(bytes),
      async commit() {
        await file.datasync();
        // Not `link`, because removable disks often have no hard links.
        await refuseExisting();
        await fs.rename(partial, whole);
        await syncDirectory(dirname(whole));
      },
      async close() {
        await file.close();
        await fs.unlink(partial).catch(unlessMissing);
      },
    };
  } catch (error) {
    throw fileError(location, error);
  }
}
