import { readFile, stat } from "node:fs/promises";
import { BackgroundLoop, isShortage, ProglogError, silentObserver, systemClock } from "#base";
import type { Clock, Observer } from "#base";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";

export interface ReloadedOptions<T> {
  /** The prefix of events and metrics: `policy` gives `policy.reloaded` and `policy.refused`. */
  readonly name: string;
  readonly paths: readonly string[];
  /** Converts the contents of the files, in the order of the paths. Throws if they are invalid. */
  readonly load: (contents: readonly Buffer[]) => T | Promise<T>;
  readonly clock?: Clock | undefined;
  readonly observer?: Observer | undefined;
}

/** A value that can be replaced. */
export interface Current<T> {
  readonly value: T;
  /** Increases with each new value. */
  readonly version: number;
  /** Calls back after each new value. Returns a function that unsubscribes. */
  onChange(listener: (value: T) => void): () => void;
}

/**
 * A value that is loaded from files, and reloaded when the files change. The files are polled with `stat`, because
 * Kubernetes updates files by swapping a symbolic link in their path, which file notifications miss.
 *
 * After a change, the reload waits until two consecutive polls give the same result. This avoids reading a mix of old
 * and new files while they are being replaced one by one.
 *
 * If the new contents are invalid, the error is reported once and the old value stays in use. If a file cannot be read,
 * the read is retried, because that error can clear up without any change to the file.
 */
export class Reloaded<T> implements Current<T>, Disposable {
  readonly #options: ReloadedOptions<T>;
  readonly #observer: Observer;
  readonly #loop: BackgroundLoop;
  readonly #listeners = new Set<(value: T) => void>();
  #value: T;
  #version = 1;
  /** The result of `signatureOf` at the last attempt to read the files. A different result means that they changed. */
  #seen: string;
  /** Whether the last read failed before the contents could be validated. */
  #isUnread = false;
  #changed: string | undefined;
  /** Whether the files have been rejected since `value` was loaded. */
  isStale = false;

  private constructor(options: ReloadedOptions<T>, value: T, seen: string) {
    this.#options = options;
    this.#observer = options.observer ?? silentObserver;
    this.#value = value;
    this.#seen = seen;
    const { name, clock = systemClock } = options;
    const step = (): Promise<number> => this.check().then(() => limits.fileCheckIntervalMs);
    this.#loop = new BackgroundLoop({ name: `${name}.reload`, clock, step });
    this.#loop.start(limits.fileCheckIntervalMs);
  }

  /** Rejects with `CONFIGURATION` if the files are invalid at the start. */
  static async open<T>(options: ReloadedOptions<T>): Promise<Reloaded<T>> {
    const seen = await signatureOf(options.paths);
    try {
      return new Reloaded(options, await options.load(await readAll(options.paths)), seen);
    } catch (cause) {
      throw new ProglogError("CONFIGURATION", reasonOf(cause), { cause });
    }
  }

  get value(): T {
    return this.#value;
  }

  get version(): number {
    return this.#version;
  }

  onChange(listener: (value: T) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Checks the files once. Never rejects because of their contents. */
  async check(): Promise<void> {
    const signature = await signatureOf(this.#options.paths);
    if (signature === this.#seen && !this.#isUnread) {
      this.#changed = undefined;
      return;
    }
    if (signature !== this.#changed) {
      this.#changed = signature;
      return;
    }
    this.#changed = undefined;
    await this.#reload(signature);
  }

  close(): void {
    this.#loop.stop();
    this.#listeners.clear();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async #reload(signature: string): Promise<void> {
    const { name, paths, load } = this.#options;
    let contents: Buffer[] | undefined;
    let value: T;
    try {
      contents = await readAll(paths);
      value = await load(contents);
    } catch (caught) {
      if (this.#loop.signal.aborted) return;
      if (isShortage(caught)) {
        // The read failed because of a resource shortage, so the files may well be valid. Retry at the next check.
        this.#changed = signature;
        return;
      }
      this.#isUnread = contents === undefined;
      if (this.#isUnread && signature === this.#seen) return;
      this.#seen = signature;
      this.isStale = true;
      this.#observer.count(`${name}_reload_failures_total`);
      this.#observer.gauge(`${name}_reload_failed`, 1);
      const reason = reasonOf(caught);
      this.#observer.log("error", `${name}.refused`, { reason, kept: "the previous files" });
      return;
    }
    if (this.#loop.signal.aborted) return;
    this.#seen = signature;
    this.#isUnread = false;
    this.isStale = false;
    this.#value = value;
    this.#version += 1;
    this.#observer.count(`${name}_reloads_total`);
    this.#observer.gauge(`${name}_reload_failed`, 0);
    this.#observer.log("info", `${name}.reloaded`, { files: paths.join(" ") });
    for (const listener of this.#listeners) listener(value);
  }
}

function readAll(paths: readonly string[]): Promise<Buffer[]> {
  return Promise.all(paths.map(readBounded));
}

export async function readBounded(path: string): Promise<Buffer> {
  try {
    const { size } = await stat(path);
    if (size <= limits.configFileBytesMax) return await readFile(path);
  } catch (cause) {
    // The caller recognises a resource shortage by its error code, and the message already has the path.
    if (isShortage(cause)) throw cause;
    throw new Error(`${path} cannot be read: ${ProglogError.from(cause).message}`, { cause });
  }
  throw new Error(
    `${path} is larger than the limit of ${limits.configFileBytesMax} bytes: check the path`,
  );
}

/** Changes when a file is modified, replaced, deleted or created. */
async function signatureOf(paths: readonly string[]): Promise<string> {
  const parts = paths.map(async (path) => {
    try {
      const { dev, ino, size, mtimeNs, ctimeNs } = await stat(path, { bigint: true });
      return `${dev}:${ino}:${size}:${mtimeNs}:${ctimeNs}`;
    } catch (error) {
      return (error as NodeJS.ErrnoException).code ?? "unreadable";
    }
  });
  return (await Promise.all(parts)).join(" ");
}

function reasonOf(caught: unknown): string {
  const { message } = ProglogError.from(caught);
  return message.replace(/\s+/g, " ").slice(0, baseLimits.errorTextCharsMax);
}
