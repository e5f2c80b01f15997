import { setImmediate as nextTurn } from "node:timers/promises";
import { ENTRY_TYPE, firstIndexWhere } from "#base";
import type { Entry } from "#base";
import { FileWindow } from "../disk/file-window.ts";
import type { Allocate, Hole } from "../disk/file-window.ts";
import type { Cursor } from "../format/cursor.ts";
import { unpackRun } from "../format/emptied-entries.ts";
import {
  BAD_FRAME,
  claimedFrameBytes,
  ENTRY_HEADER_BYTES,
  FENCE_BYTES,
  FENCE_SALT_AT,
  frameIndex,
  frameIsIntact,
  isFence,
  isIntactFence,
  readFence,
  readFrame,
  supportedEntry,
} from "../format/entry.ts";
import type { DamagedRange, Fence } from "../format/entry.ts";
import { decodeSkip } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { FramesFile } from "../sorted/sorted-file.ts";

export type { Cursor };

/** Returns the cursor after `entry`, which gives the index and base offset that the next entry must have. */
export function cursorAfter(entry: Entry): Cursor {
  if (entry.type === ENTRY_TYPE.skip) {
    const { nextIndex: index, nextOffset: offset } = decodeSkip(entry);
    return { index, offset, term: entry.term, appendedAt: entry.appendedAt };
  }
  return {
    index: entry.index + 1,
    offset: entry.baseOffset + entry.recordCount,
    term: entry.term,
    appendedAt: entry.appendedAt,
  };
}

/**
 * Whether `entry` can come next at the cursor: its index and base offset must match, and its term must not be lower.
 */
export function continues(entry: Entry, { index, offset, term }: Cursor): boolean {
  return entry.index === index && entry.baseOffset === offset && entry.term >= term;
}

/** Builds a fence which states that all entries before the cursor are durable. */
export function fenceAt({ index, term, offset, appendedAt }: Cursor, commitIndex: number): Fence {
  return { index: index - 1, term, nextOffset: offset, appendedAt, unsynced: 0, commitIndex };
}

export interface ScanOptions {
  readonly file: Pick<FramesFile, "frameStartsAfter" | "read">;
  /** The size of the segment; the file may be longer. */
  readonly sizeBytes: number;
  readonly salt: Uint8Array;
  /** The file position at which the scan starts. `cursor` gives the entry index and offset that are expected there. */
  readonly position: number;
  readonly cursor: Cursor;
  /** The last entry that is known to have been durable in this segment. The scan must reach it. */
  readonly durable?: {
    readonly index: number;
    readonly term: number;
    readonly nextOffset: number;
    /** The size of the segment when this entry was its last. */
    readonly segmentBytes?: number;
  };
  /**
   * Called for each valid entry in order. Return `true` to end the scan. The payload points into the read buffer.
   * Entries whose records were removed can be packed into one frame, and then share the same `position`.
   */
  readonly onEntry?: (entry: Entry, position: number) => unknown;
  /** Returns the positions at which indexes locate frames, in order. Called only if there is damage. */
  readonly indexedStarts?: () => Promise<Float64Array>;
  readonly onDamage?: (range: DamagedRange) => void;
  /** Called before more of the file is loaded. Return `true` to stop the scan. */
  readonly enough?: () => boolean;
  /** End the scan after about this many bytes. */
  readonly bytesMax?: number;
  /** The number of bytes to load per read. */
  readonly chunkBytes?: number;
  /**
   * Allocates the read buffer. If this function reuses a buffer, an entry's payload is valid only until `onEntry`
   * returns.
   */
  readonly allocate?: Allocate;
  readonly signal?: AbortSignal | undefined;
}

export interface ScanResult {
  /** Whether the scan has reached the end of the segment, or of its valid frames. */
  readonly isDone: boolean;
  /** The file position after the last valid frame. If the segment ends in a damaged range, the end of that range. */
  readonly endPosition: number;
  readonly cursor: Cursor;
  /** The size of an incomplete write after `endPosition`, which was never confirmed as durable. */
  readonly tornBytes: number;
  readonly damage: readonly DamagedRange[];
  /**
   * Set if the bytes after the last valid frame are unreadable, so that their content is unknown.
   */
  readonly unreadableTail: Hole | undefined;
  /** The file position of the last fence that was written when all earlier entries were already durable. */
  readonly lastFencePosition: number;
  readonly commitIndex: number;
}

/**
 * Reads the frames of a segment in order. It distinguishes an incomplete write, whose entries were
 * never acknowledged, from damage to acknowledged entries.
 *
 * After an invalid frame, the scan continues only at a fence with the segment's salt: a client's payload can look like
 * a frame, but cannot contain the secret salt. If a fence names entries that were not found, they were durable, so they
 * are reported as damaged. Without such a fence, and unless `durable` shows otherwise, the remaining bytes are an
 * incomplete write.
 *
 * Frames between the invalid one and that fence are kept in two cases. Either they begin where the invalid one claims to
 * end, and lead exactly to the fence. Or the server has stored their position, in an index or in a sorted chunk. One bad
 * block in a chunk damages many scattered entries, so resuming only at fences would cost much of the chunk.
 */
export async function scanSegment(options: ScanOptions): Promise<ScanResult> {
  return new Scan(options).run();
}

/** The last entry before a frame, as a fence would describe it. */
type EntryBefore = Omit<Fence, "commitIndex">;

class Scan {
  readonly #options: ScanOptions;
  readonly #window: FileWindow;
  readonly #salt: Buffer;
  readonly #damage: DamagedRange[] = [];
  #position: number;
  #cursor: Cursor;
  #lastFencePosition = 0;
  #commitIndex = 0;
  #stopped = false;
  #indexedStarts: Float64Array | undefined;
  /**
   * Entries whose records were removed can be stored packed. `#unpackedBytes` is how many bytes of such entries the
   * scan has unpacked since it last yielded to the event loop. `#unpackedBefore` is the total before that yield.
   */
  #unpackedBytes = 0;
  #unpackedBefore = 0;

  constructor(options: ScanOptions) {
    this.#options = options;
    const { file, sizeBytes, chunkBytes, allocate } = options;
    this.#window = new FileWindow(file, sizeBytes, chunkBytes, allocate);
    this.#salt = Buffer.from(options.salt);
    this.#position = options.position;
    this.#cursor = options.cursor;
  }

  async run(): Promise<ScanResult> {
    const { sizeBytes, signal, bytesMax = Number.POSITIVE_INFINITY } = this.#options;
    const until = this.#position + bytesMax;
    while (this.#position < sizeBytes && !this.#stopped) {
      signal?.throwIfAborted();
      if (await this.#step()) {
        const unpacked = this.#unpackedBefore + this.#unpackedBytes;
        this.#stopped ||= this.#position + unpacked >= until || (this.#options.enough?.() ?? false);
        if (this.#unpackedBytes >= limits.emptiedRunBytesMax) await this.#letOthersRun();
      } else if (!(await this.#skipDamage())) {
        break;
      }
    }
    const { lastHole } = this.#window;
    const unreadableTail =
      lastHole !== undefined && lastHole.endPosition > this.#position ? lastHole : undefined;
    if (!this.#stopped) this.#loseWhatWasDurable();
    return {
      isDone: !this.#stopped,
      unreadableTail,
      endPosition: this.#position,
      cursor: this.#cursor,
      tornBytes: sizeBytes - this.#position,
      damage: this.#damage,
      lastFencePosition: this.#lastFencePosition,
      commitIndex: this.#commitIndex,
    };
  }

  /** Reads the valid frames in the window. Returns false at an invalid frame. */
  async #step(): Promise<boolean> {
    if (!(await this.#window.load(this.#position, 4))) return false;
    const claimed = claimedFrameBytes(this.#window.bytes, this.#window.at(this.#position));
    if (claimed === BAD_FRAME || !(await this.#window.load(this.#position, claimed))) return false;
    if (!this.#takeFrame(claimed)) return false;
    while (!this.#mustStop && this.#window.has(this.#position, 4)) {
      const next = claimedFrameBytes(this.#window.bytes, this.#window.at(this.#position));
      if (next === BAD_FRAME || !this.#window.has(this.#position, next)) break;
      if (!this.#takeFrame(next)) break;
    }
    return true;
  }

  /**
   * Whether `#step` must return. A frame of packed emptied entries has hundreds of times more entries per byte than
   * other frames, so their unpacked size is limited to avoid blocking the event loop.
   */
  get #mustStop(): boolean {
    return this.#stopped || this.#unpackedBytes >= limits.emptiedRunBytesMax;
  }

  async #letOthersRun(): Promise<void> {
    this.#unpackedBefore += this.#unpackedBytes;
    this.#unpackedBytes = 0;
    await nextTurn();
  }

  #takeFrame(total: number): boolean {
    const { bytes } = this.#window;
    const at = this.#window.at(this.#position);
    if (!frameIsIntact(bytes, at, total)) return false;
    if (isFence(bytes, at, total)) return this.#takeFence(bytes, at);
    const frame = readFrame(bytes, at, total);
    if (!continues(frame, this.#cursor)) return false;
    if (frame.type === ENTRY_TYPE.emptied) {
      this.#takeEmptied(unpackRun(frame));
    } else {
      const entry = supportedEntry(frame, bytes, at);
      this.#cursor = cursorAfter(entry);
      this.#stopped = this.#options.onEntry?.(entry, this.#position) === true;
    }
    this.#position += total;
    return true;
  }

  #takeEmptied(entries: Iterable<Entry>): void {
    for (const entry of entries) {
      this.#unpackedBytes += entry.payload.length + ENTRY_HEADER_BYTES;
      this.#cursor = cursorAfter(entry);
      if (this.#stopped) continue;
      this.#stopped = this.#options.onEntry?.(entry, this.#position) === true;
    }
  }

  #takeFence(bytes: Buffer, at: number): boolean {
    if (bytes.compare(this.#salt, 0, 8, at + FENCE_SALT_AT, at + FENCE_BYTES) !== 0) return false;
    const fence = readFence(bytes, at);
    const before = fence.index + fence.unsynced;
    if (before >= this.#cursor.index) this.#lose(fence, this.#position);
    else if (before < this.#cursor.index - 1) return false;
    this.#passFence(fence);
    return true;
  }

  #passFence(fence: Fence): void {
    if (fence.unsynced === 0) this.#lastFencePosition = this.#position;
    this.#commitIndex = Math.max(this.#commitIndex, fence.commitIndex);
    this.#position += FENCE_BYTES;
  }

  /** Reports the entries between the cursor and `fence` as damaged, and resumes the scan at `endPosition`. */
  #lose(fence: EntryBefore, endPosition: number): void {
    this.#report({
      fromIndex: this.#cursor.index,
      toIndex: fence.index + fence.unsynced,
      fromOffset: this.#cursor.offset,
      toOffset: fence.nextOffset,
      position: this.#position,
      endPosition,
    });
    this.#cursor = {
      index: fence.index + fence.unsynced + 1,
      offset: fence.nextOffset,
      term: fence.term,
      appendedAt: fence.appendedAt,
    };
    this.#position = endPosition;
  }

  #report(range: DamagedRange): void {
    this.#damage.push(range);
    this.#options.onDamage?.(range);
  }

  /** Reports the invalid frame at the current position, and returns whether the scan can continue after it. */
  async #skipDamage(): Promise<boolean> {
    if (await this.#skipDamagedFence()) return true;
    if (await this.#resynchronise()) return true;
    const { durable, sizeBytes } = this.#options;
    if (durable === undefined) return false;
    // Preallocated zeros or a torn write can follow the durable entries.
    const { segmentBytes = sizeBytes } = durable;
    if (segmentBytes < sizeBytes && (await this.#loseOneFrame(durable, segmentBytes))) return true;
    return this.#narrowDamage(durable, sizeBytes);
  }

  /** Tries to keep some of the frames between the invalid one and `endPosition`, where the entry `last` ends. */
  async #narrowDamage(
    last: Pick<Fence, "index" | "nextOffset">,
    endPosition: number,
  ): Promise<boolean> {
    if (await this.#loseOneFrame(last, endPosition)) return true;
    return this.#loseUpToKnownFrame(last.index, endPosition);
  }

  /**
   * Tries to end the damage before `endPosition`, at the first intact frame that a sorted chunk or an index locates.
   * `lastIndex` is the last entry before `endPosition`. Returns whether it succeeded.
   */
  async #loseUpToKnownFrame(lastIndex: number, endPosition: number): Promise<boolean> {
    const { file, indexedStarts, signal } = this.#options;
    if (lastIndex < this.#cursor.index) return false;
    const indexed = (this.#indexedStarts ??= (await indexedStarts?.()) ?? new Float64Array(0));
    const first = firstIndexWhere(indexed.length, (at) => (indexed[at] as number) > this.#position);
    let found: { readonly position: number; readonly before: EntryBefore } | undefined;
    for (const starts of [file.frameStartsAfter?.(this.#position) ?? [], indexed.subarray(first)]) {
      for await (const position of starts) {
        signal?.throwIfAborted();
        if (position >= (found?.position ?? endPosition)) break;
        const before = await this.#entryBefore(position, lastIndex);
        if (before !== undefined) found = { position, before };
      }
    }
    if (found === undefined) return false;
    if (found.before.index >= this.#cursor.index) this.#lose(found.before, found.position);
    else this.#loseFences(found.position);
    return true;
  }

  /**
   * Describes the entry that precedes the frame at `position`. Returns undefined unless that frame is intact and lies
   * between the cursor and the end of the entry `lastIndex`.
   */
  async #entryBefore(position: number, lastIndex: number): Promise<EntryBefore | undefined> {
    const window = this.#window;
    if (!(await window.load(position, ENTRY_HEADER_BYTES))) return undefined;
    // Check the index first. If no frame begins here, the length field can claim megabytes, which are slow to verify.
    const index = frameIndex(window.bytes, window.at(position));
    if (index < this.#cursor.index - 1 || index > lastIndex) return undefined;
    if (!(await this.#isIntactAt(position))) return undefined;
    const at = window.at(position);
    const total = claimedFrameBytes(window.bytes, at);
    if (isFence(window.bytes, at, total)) return readFence(window.bytes, at);
    const { baseOffset: nextOffset } = readFrame(window.bytes, at, total);
    const { term, appendedAt } = this.#cursor;
    if (index < this.#cursor.index) return undefined;
    // If no entry is missing, only fences can lie in between.
    if (index === this.#cursor.index && (position - this.#position) % FENCE_BYTES !== 0) {
      return undefined;
    }
    return { index: index - 1, unsynced: 0, nextOffset, term, appendedAt };
  }

  /**
   * Skips the invalid frame at the current position if it is a damaged fence, in which case no entry is lost. The frame
   * is taken to be a fence if it contains the segment's salt, or if only its salt is wrong.
   */
  async #skipDamagedFence(): Promise<boolean> {
    if (!(await this.#window.load(this.#position, FENCE_BYTES))) return false;
    const at = this.#window.at(this.#position);
    const frame = Buffer.from(this.#window.bytes.subarray(at, at + FENCE_BYTES));
    const hasSalt = frame.compare(this.#salt, 0, 8, FENCE_SALT_AT, FENCE_BYTES) === 0;
    frame.set(this.#salt, FENCE_SALT_AT);
    const wholeButForSalt =
      !hasSalt && isFence(frame, 0, FENCE_BYTES) && frameIsIntact(frame, 0, FENCE_BYTES);
    if (!hasSalt && !wholeButForSalt) return false;
    // Half a fence followed by the start of a valid fence can also pass the checks above. To rule that out, require an
    // intact frame right after the supposed fence.
    if (!(await this.#isIntactAt(this.#position + FENCE_BYTES))) return false;
    this.#loseFences(this.#position + FENCE_BYTES);
    return true;
  }

  /** Reports the bytes up to `endPosition` as damage that has cost no entry, and resumes the scan there. */
  #loseFences(endPosition: number): void {
    this.#report({
      fromIndex: this.#cursor.index,
      toIndex: this.#cursor.index - 1,
      fromOffset: this.#cursor.offset,
      toOffset: this.#cursor.offset,
      position: this.#position,
      endPosition,
      fence: fenceAt(this.#cursor, this.#commitIndex),
    });
    this.#position = endPosition;
  }

  async #isIntactAt(position: number): Promise<boolean> {
    if (position === this.#options.sizeBytes) return true;
    if (!(await this.#window.load(position, 4))) return false;
    const claimed = claimedFrameBytes(this.#window.bytes, this.#window.at(position));
    if (claimed === BAD_FRAME || !(await this.#window.load(position, claimed))) return false;
    return frameIsIntact(this.#window.bytes, this.#window.at(position), claimed);
  }

  /**
   * After an invalid frame, searches for a later fence which shows that the frame had been durable. If there is one,
   * reports the damage, moves the scan past it and returns true.
   */
  async #resynchronise(): Promise<boolean> {
    let from = this.#position;
    while (await this.#window.load(from, FENCE_BYTES)) {
      this.#options.signal?.throwIfAborted();
      const hit = this.#window.bytes.indexOf(this.#salt, this.#window.at(from) + FENCE_SALT_AT);
      const here = this.#window.at(from);
      if (hit < 0) {
        from = this.#window.end - FENCE_BYTES + 1;
        continue;
      }
      const begin = hit - FENCE_SALT_AT;
      const fencePosition = from + (begin - here);
      if (this.#provesDamage(begin)) {
        const fence = readFence(this.#window.bytes, begin);
        const last = { index: fence.index + fence.unsynced, nextOffset: fence.nextOffset };
        if (!(await this.#narrowDamage(last, fencePosition))) this.#lose(fence, fencePosition);
        return true;
      }
      from = fencePosition + 1;
    }
    return false;
  }

  /**
   * Tries to limit the reported damage to the invalid frame at the current position. This requires consecutive intact
   * frames from its end to `endPosition`, ending with the entry `last`. Returns whether it succeeded.
   */
  async #loseOneFrame(
    last: Pick<Fence, "index" | "nextOffset">,
    endPosition: number,
  ): Promise<boolean> {
    const window = this.#window;
    const claimedAt = async (position: number): Promise<number> =>
      (await window.load(position, 4))
        ? claimedFrameBytes(window.bytes, window.at(position))
        : BAD_FRAME;
    const lostBytes = await claimedAt(this.#position);
    if (lostBytes === BAD_FRAME) return false;
    const nextPosition = this.#position + lostBytes;
    let next: Cursor | undefined;
    let cursor: Cursor | undefined;
    for (let position = nextPosition; position < endPosition;) {
      const total = await claimedAt(position);
      const fits = total !== BAD_FRAME && position + total <= endPosition;
      if (!fits || !(await window.load(position, total))) return false;
      const at = window.at(position);
      if (!frameIsIntact(window.bytes, at, total) || isFence(window.bytes, at, total)) return false;
      const frame = readFrame(window.bytes, at, total);
      next ??= { ...this.#cursor, index: frame.index, offset: frame.baseOffset, term: frame.term };
      if (!continues(frame, cursor ?? next)) return false;
      for (const entry of frame.type === ENTRY_TYPE.emptied ? unpackRun(frame) : [frame]) {
        cursor = cursorAfter(entry);
      }
      position += total;
    }
    const { index, offset, term, appendedAt } = this.#cursor;
    if (next === undefined || next.term < term) return false;
    if (next.index <= index || next.offset < offset) return false;
    if (cursor?.index !== last.index + 1 || cursor.offset !== last.nextOffset) return false;
    const lost = { index: next.index - 1, unsynced: 0, nextOffset: next.offset, term, appendedAt };
    this.#lose(lost, nextPosition);
    return true;
  }

  #provesDamage(at: number): boolean {
    const { bytes } = this.#window;
    if (!isIntactFence(bytes, at)) return false;
    const fence = readFence(bytes, at);
    const nothingBetween = fence.index + fence.unsynced === this.#cursor.index - 1;
    return fence.index >= this.#cursor.index || nothingBetween;
  }

  /** If the scan ended before the last entry known to be durable, reports the missing entries as damage. */
  #loseWhatWasDurable(): void {
    const { durable, sizeBytes } = this.#options;
    if (durable === undefined || durable.index < this.#cursor.index) return;
    this.#lose({ ...durable, unsynced: 0, appendedAt: this.#cursor.appendedAt }, sizeBytes);
  }
}
