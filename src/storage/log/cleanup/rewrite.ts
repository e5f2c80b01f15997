import { concatBytes } from "#base";
import type { Entry } from "#base";
import type { Disk } from "../disk/disk.ts";
import { reusedMemory } from "../disk/file-window.ts";
import { isForRun, packRun, runBytes, withoutRemoved } from "../format/emptied-entries.ts";
import type { IsRemoved } from "../format/emptied-entries.ts";
import { frameOf, withPayload } from "../format/entry.ts";
import * as limits from "../limits.ts";
import { Replacement } from "../segment/replacement.ts";
import type { CheckedFile, Pace } from "../segment/replacement.ts";
import { cursorAfter } from "../segment/scan.ts";
import type { Cursor, ScanResult } from "../segment/scan.ts";
import type { Segment } from "../segment/segment.ts";
import { entryWithoutErased } from "../topics/erasures.ts";
import type { Erasures } from "../topics/erasures.ts";

export interface RewriteOptions {
  /** The rule for the entry with this index. */
  readonly isRemovedAt: (index: number) => IsRemoved;
  readonly erasures: Erasures;
  readonly pace: Pace;
}

/**
 * Writes a sealed segment without its removed and erased records into a second file. Index, term,
 * offsets and time of every entry stay. Undefined if the segment is damaged, or changed meanwhile.
 */
export async function rewrite(
  disk: Disk,
  segment: Segment,
  { isRemovedAt, erasures, pace }: RewriteOptions,
): Promise<{ readonly file: Replacement; readonly checked: CheckedFile } | undefined> {
  const { life } = segment;
  const file = await Replacement.open(disk, segment, "rewrite");
  try {
    const writer = new EntryWriter(file, segment.start);
    await file.writeFences(segment.start);
    const allocate = reusedMemory();
    let result: ScanResult | undefined;
    while (result?.isDone !== true) {
      const position = result?.endPosition ?? 0;
      const { writtenBytes } = file;
      const stepBytes = pace.stepBytes();
      result = await segment.reading(() =>
        segment.scan({
          position,
          cursor: result?.cursor ?? segment.start,
          bytesMax: stepBytes,
          chunkBytes: stepBytes,
          allocate,
          onEntry: (entry) => {
            const left = withoutRemoved(entry, isRemovedAt(entry.index));
            writer.take(left, entryWithoutErased(left, erasures));
          },
        }),
      );
      const isLost = result.damage.some(({ fence }) => fence === undefined);
      if (isLost || segment.life !== life) break;
      await writer.flush();
      await pace.pause(result.endPosition - position, file.writtenBytes - writtenBytes);
    }
    await writer.end();
    const checked =
      result.isDone && segment.life === life ? await file.check(segment.end, pace) : undefined;
    if (checked !== undefined) return { file, checked };
  } catch (error) {
    await file.drop();
    throw error;
  }
  await file.drop();
  return undefined;
}

/** Takes whole frames. */
export type FrameSink = Pick<Replacement, "write" | "writeFences">;

/** Writes entries with fences between them, and packs runs of emptied ones. */
export class EntryWriter {
  readonly #file: FrameSink;
  #frames: (Uint8Array | Promise<Uint8Array>)[] = [];
  /** The frames before those, which are not written yet. */
  readonly #complete: Uint8Array[] = [];
  #completeBytes = 0;
  #run: Entry[] = [];
  #runBytes = 0;
  #cursor: Cursor;

  constructor(file: FrameSink, start: Cursor) {
    this.#file = file;
    this.#cursor = start;
  }

  /** Copies the entry. `changed` is written in its place. */
  take(entry: Entry, changed?: Promise<Entry>): void {
    const bytes = runBytes(entry);
    if (changed !== undefined) {
      this.#endRun();
      const frame = changed.then(frameOf);
      // `flush` reports its error.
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
    this.#cursor = cursorAfter(entry);
  }

  /** Writes the entries if they are enough for a write. */
  async flush(): Promise<void> {
    await this.#completeFrames();
    if (this.#completeBytes >= limits.replacementStepBytes) await this.end();
  }

  /** Writes everything, and a fence that confirms it. */
  async end(): Promise<void> {
    this.#endRun();
    await this.#completeFrames();
    this.#completeBytes = 0;
    if (this.#complete.length > 0) await this.#file.write(concatBytes(this.#complete.splice(0)));
    await this.#file.writeFences(this.#cursor);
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
