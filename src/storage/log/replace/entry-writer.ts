import { assert, concatBytes } from "#base";
import type { Entry } from "#base";
import { isForRun, packRun, runBytes } from "../format/emptied-entries.ts";
import { FENCE_BYTES, frameOf, withPayload, writeFence } from "../format/entry.ts";
import * as limits from "../limits.ts";
import { type Cursor, cursorAfter, fenceAt } from "../segment/scan.ts";

/** A destination for encoded frames. Each write must consist of whole frames. */
export interface FrameSink {
  write(bytes: Uint8Array): Promise<void>;
  writeFences(cursor: Cursor): Promise<void>;
}

/** The buffered, unwritten data of an `EntryWriter`, as plain data. */
export interface EntryWriterState {
  readonly frames: Uint8Array;
  readonly run: readonly Entry[];
  readonly cursor: Cursor;
}

/**
 * Writes entries as frames, with periodic fences. Consecutive entries whose records were dropped (emptied entries) are
 * combined into one frame.
 */
export class EntryWriter {
  readonly #file: FrameSink;
  #frames: (Uint8Array | Promise<Uint8Array>)[] = [];
  /** Encoded frames that precede `#frames`, and are not written yet. */
  #complete: Uint8Array[] = [];
  #completeBytes = 0;
  #run: Entry[] = [];
  #runBytes = 0;
  #cursor: Cursor;

  constructor(file: FrameSink, start: Cursor) {
    this.#file = file;
    this.#cursor = start;
  }

  /** The log position that follows the last entry passed to `take`. */
  get cursor(): Cursor {
    return this.#cursor;
  }

  /**
   * Buffers `entry` for writing. `entry` is the result of calling `copyEntry` on `original`. The caller may reuse the
   * buffers of both entries afterwards.
   */
  take(original: Entry, entry: Entry | Promise<Entry> = original): void {
    const bytes = entry instanceof Promise ? 0 : runBytes(entry);
    if (entry instanceof Promise) {
      this.#endRun();
      const frame = entry.then(frameOf);
      // Avoid an unhandled rejection here. `flush` reports the error.
      frame.catch(() => undefined);
      this.#frames.push(frame);
    } else if (!isForRun(entry, this.#run.length > 0) || bytes > limits.emptiedRunBytesMax) {
      this.#endRun();
      this.#frames.push(frameOf(entry));
    } else {
      const isOther = this.#run[0]?.term !== entry.term;
      if (isOther || this.#runBytes + bytes > limits.emptiedRunBytesWanted) this.#endRun();
      this.#run.push(withPayload(entry, new Uint8Array(entry.payload)));
      this.#runBytes += bytes;
    }
    this.#cursor = cursorAfter(original);
  }

  /** Writes the buffered frames once they reach `replacementStepBytes`. */
  async flush(): Promise<void> {
    await this.#completeFrames();
    if (this.#completeBytes >= limits.replacementStepBytes) await this.end();
  }

  /** Writes all buffered entries, followed by a fence that marks them as durable. */
  async end(): Promise<void> {
    this.#endRun();
    await this.#completeFrames();
    this.#completeBytes = 0;
    if (this.#complete.length > 0) await this.#file.write(concatBytes(this.#complete.splice(0)));
    await this.#file.writeFences(this.#cursor);
  }

  /** Call this after `flush`. Another writer can continue from the result, even in another thread. */
  save(): EntryWriterState {
    assert(this.#frames.length === 0, "a writer is flushed before it is saved");
    return { frames: concatBytes(this.#complete), run: this.#run, cursor: this.#cursor };
  }

  restore({ frames, run, cursor }: EntryWriterState): void {
    this.#complete = frames.length > 0 ? [frames] : [];
    this.#completeBytes = frames.length;
    this.#run = [...run];
    this.#runBytes = run.reduce((sum, entry) => sum + runBytes(entry), 0);
    this.#cursor = cursor;
  }

  async #completeFrames(): Promise<void> {
    for (const each of this.#frames.splice(0)) {
      const frame = each instanceof Promise ? await each : each;
      this.#complete.push(frame);
      this.#completeBytes += frame.length;
    }
  }

  #endRun(): void {
    if (this.#run.length > 0) this.#frames.push(frameOf(packRun(this.#run)));
    this.#run = [];
    this.#runBytes = 0;
  }
}

/** Buffers the frames that a worker-thread job produces. The main thread later appends them to the new segment file. */
export class FramesInMemory implements FrameSink {
  readonly #salt: Uint8Array;
  readonly #parts: Uint8Array[] = [];

  constructor(salt: Uint8Array) {
    this.#salt = salt;
  }

  write(bytes: Uint8Array): Promise<void> {
    this.#parts.push(bytes);
    return Promise.resolve();
  }

  writeFences(cursor: Cursor): Promise<void> {
    return this.write(fenceBytes(cursor, this.#salt));
  }

  /**
   * Returns the frames as one byte array. If the buffer behind `chunk` is large enough, it is overwritten and reused.
   */
  over(chunk: Uint8Array): Uint8Array {
    const length = this.#parts.reduce((sum, part) => sum + part.length, 0);
    if (length > chunk.buffer.byteLength) return concatBytes(this.#parts);
    const bytes = new Uint8Array(chunk.buffer, 0, length);
    let at = 0;
    for (const part of this.#parts) {
      bytes.set(part, at);
      at += part.length;
    }
    return bytes;
  }
}

/** Encodes a fence, which states that all entries before `cursor` are durable. */
export function fenceBytes(cursor: Cursor, salt: Uint8Array): Uint8Array {
  const bytes = new Uint8Array(FENCE_BYTES);
  writeFence(bytes, 0, fenceAt(cursor, 0), salt);
  return bytes;
}
