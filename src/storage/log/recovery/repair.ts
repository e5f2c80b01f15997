import { hasCode, isSoleVoter, ProglogError } from "#base";
import type { Configuration, Entry } from "#base";
import type { Disk, DiskFile } from "../disk/disk.ts";
import { FENCE_BYTES, frameOf, writeFence } from "../format/entry.ts";
import * as limits from "../limits.ts";
import type { ResolvedLogOptions } from "../options.ts";
import { Replacement } from "../segment/replacement.ts";
import type { CheckedFile } from "../segment/replacement.ts";
import { continues, cursorAfter } from "../segment/scan.ts";
import type { Cursor, DamagedRange, ScanResult } from "../segment/scan.ts";
import { damagedFile } from "../segment/segment-files.ts";
import type { Segment } from "../segment/segment.ts";

/** Runs work on the active segment after all earlier work there, while nothing is appended. */
export type InTurn = (work: () => Promise<void>) => Promise<void>;

/** Whether other replicas have the log, so that its lost entries come back. */
export function isShared(configuration: Configuration, { replicaId }: ResolvedLogOptions): boolean {
  return !isSoleVoter(configuration, replicaId || (configuration.voters[0]?.replicaId ?? 0));
}

/** For callers that do not append during a repair. */
export const atOnce: InTurn = (work) => work();

/**
 * Separates two operations on the files of sealed segments: replacing a segment by its repaired
 * copy, and truncating the end of the log. A copy started before a truncation would restore
 * truncated entries, or replace the file that the writer has open; later entries would then be
 * written to a deleted file.
 */
export class RepairLock {
  /** Incremented when a truncation begins and when it ends. */
  #cuts = 0;
  #isCutting = false;
  #placing: Promise<unknown> = Promise.resolve();

  /** Changes with every truncation. */
  get cuts(): number {
    return this.#cuts;
  }

  /** Whether a truncation is running, or has run since `cuts` was read. */
  hasCutSince(cuts: number): boolean {
    return cuts !== this.#cuts || this.#isCutting;
  }

  /** Truncates after the current replacement is done. Replacements prepared before are refused. */
  async cut(work: () => Promise<void>): Promise<void> {
    this.#cuts++;
    this.#isCutting = true;
    await this.#placing;
    try {
      await work();
    } finally {
      this.#isCutting = false;
      this.#cuts++;
    }
  }

  /**
   * Changes the files of a segment, one at a time. Throws `UNAVAILABLE` if the log was truncated
   * since `cuts` was read, or if `cuts` is false because a new segment is active.
   */
  async place(cuts: number | false, work: () => Promise<void>): Promise<void> {
    const placed = this.#placing.then(() => {
      if (cuts !== false && !this.hasCutSince(cuts)) return work();
      throw changedMeanwhile();
    });
    this.#placing = placed.catch(() => undefined);
    await placed;
  }
}

/** The error if a segment was changed while its new file was written. */
export function changedMeanwhile(): ProglogError {
  const message = "the end of the log, or this segment, was changed while its copy was written";
  return new ProglogError("UNAVAILABLE", message);
}

/**
 * Returns entries from another replica, from `fromIndex` up to at most `toIndex`; empty if it has
 * none.
 */
export type EntrySource = (fromIndex: number, toIndex: number) => Promise<readonly Entry[]>;

export interface RebuildOptions {
  readonly sealed: boolean;
  readonly source: EntrySource;
  readonly keepIndex: number;
  /** The received entries are added to this list. */
  readonly kept?: Entry[] | undefined;
}

interface Gap {
  readonly range: DamagedRange;
  readonly before: Cursor;
}

/**
 * Rebuilds a damaged segment in a second file. Intact data is copied, and lost entries come from
 * another replica.
 *
 * The lost range consisted of entries and fences, so the same entries and as many fences fill it
 * exactly, and a sealed segment keeps its length. It gets another one if the other replica no longer
 * has removed records.
 */
export class Rebuild {
  readonly #segment: Segment;
  readonly #sealed: boolean;
  readonly #file: Replacement;
  /** The position up to which the old file was copied. */
  #taken = 0;
  #cut: Cursor | undefined;
  /** Set if nothing can be appended to the segment. */
  #checked: CheckedFile | undefined;

  private constructor(segment: Segment, sealed: boolean, file: Replacement) {
    this.#segment = segment;
    this.#sealed = sealed;
    this.#file = file;
  }

  /**
   * Fills all damaged ranges of the segment. Throws `DATA_LOSS` if the received entries do not fit,
   * and errors of the source. After the first damaged entry above `keepIndex`, everything is
   * dropped.
   */
  static async prepare(disk: Disk, segment: Segment, options: RebuildOptions): Promise<Rebuild> {
    const gaps = await findGaps(segment);
    const file = await Replacement.open(disk, segment, "repair");
    const rebuild = new Rebuild(segment, options.sealed, file);
    try {
      for (const gap of gaps) {
        if (rebuild.#cut !== undefined) break;
        await rebuild.#copyTo(gap.range.position);
        await rebuild.#fill(gap, options);
      }
      if (options.sealed) rebuild.#checked = await rebuild.#complete();
      // Entries written meanwhile are copied in `place`, when nothing is appended.
      else if (rebuild.#cut === undefined) await rebuild.#copyTo(segment.sizeBytes);
      return rebuild;
    } catch (error) {
      await rebuild.drop();
      throw error;
    }
  }

  /** The new end of the segment if it had to be truncated. */
  get cut(): Cursor | undefined {
    return this.#cut;
  }

  /** Copies what was appended since, and replaces the old file. Durable when it resolves. */
  async place(): Promise<ScanResult> {
    const checked = this.#checked ?? (await this.#complete());
    await this.#segment.replaceFile(checked, () => this.#file.putInPlace());
    return checked.result;
  }

  async #complete(): Promise<CheckedFile> {
    const { sizeBytes, end } = this.#segment;
    if (this.#cut === undefined) await this.#copyTo(sizeBytes);
    // A fence at the end shows that a sealed segment with another length is complete.
    if (this.#sealed && this.#file.writtenBytes !== sizeBytes) await this.#file.writeFences(end);
    const checked = await this.#file.check(this.#cut ?? end);
    if (checked === undefined) throw lost(this.#segment, "the copy is incomplete");
    return checked;
  }

  /** Deletes the new file, unless it has replaced the old one. */
  drop(): Promise<void> {
    return this.#file.drop();
  }

  async #copyTo(position: number): Promise<void> {
    await this.#segment.withFile(async (old) => {
      while (this.#taken < position) {
        const bytes = new Uint8Array(Math.min(limits.scanChunkBytes, position - this.#taken));
        const read = await old.read(bytes, this.#taken);
        if (read === 0) throw lost(this.#segment, "the file became shorter");
        await this.#file.write(bytes.subarray(0, read));
        this.#taken += read;
      }
    });
  }

  async #fill({ range, before }: Gap, { source, keepIndex, kept }: RebuildOptions): Promise<void> {
    const start = this.#file.writtenBytes;
    const last = Math.min(range.toIndex, keepIndex);
    let cursor: Cursor = before;
    while (cursor.index <= last) {
      const entries = await source(cursor.index, last);
      if (entries.length === 0)
        throw lost(this.#segment, "no other server has the missing entries");
      for (const entry of entries) {
        if (!continues(entry, cursor))
          throw lost(this.#segment, "the received entries do not continue the log");
        await this.#file.write(frameOf(entry));
        kept?.push(entry);
        cursor = cursorAfter(entry);
      }
    }
    const whole = last === range.toIndex;
    if (whole && cursor.offset !== range.toOffset) {
      throw lost(this.#segment, "the received entries do not end where the next ones start");
    }
    if (!whole) this.#cut = cursor;
    // Fences fill the rest up to the next intact frame; a single one if the length changes.
    const room = range.endPosition - range.position - (this.#file.writtenBytes - start);
    const fits = whole && room >= 0 && room % FENCE_BYTES === 0;
    await this.#file.writeFences(cursor, fits ? room / FENCE_BYTES : 1);
    this.#taken = range.endPosition;
  }
}

async function findGaps(segment: Segment): Promise<Gap[]> {
  const gaps: Gap[] = [];
  let cursor = segment.start;
  await segment.scan({
    onEntry: (entry) => (cursor = cursorAfter(entry)),
    onDamage: (range) => {
      const { fromIndex: index, fromOffset: offset } = range;
      gaps.push({ range, before: { ...cursor, index, offset } });
    },
  });
  return gaps;
}

/** A failed copy, for example on a full disk, leaves the log unchanged. A failed fsync is final. */
export function refusalOf(error: unknown): { readonly refusal: unknown } {
  if (hasCode(error, "STORAGE_FAILED")) throw error;
  return { refusal: error };
}

/** Only a start makes a replica wait for its repair. It would lead or append with a wrong state. */
export function needsRestart(segment: Segment): ProglogError {
  const what = "is damaged: restart the server, so that the others repair it";
  return damagedFile(segment.path("log"), what);
}

function lost(segment: Segment, why: string): ProglogError {
  return damagedFile(segment.path("log"), `could not be repaired: ${why}`);
}

/**
 * The damage in a segment that must be repaired. Damaged fences contain no data. Entries before the
 * log start, `fromIndex`, are not needed, and other replicas may have deleted them. In the active
 * segment all entries are needed, because the log's state is computed from them.
 */
export function lossesIn({ damage }: Segment, fromIndex = 0): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex >= fromIndex);
}

/** The damage before the log start `index`. It affects only servers that copy the whole segment. */
export function lossesBefore({ damage }: Segment, index: number): readonly DamagedRange[] {
  return damage.filter(({ fence, toIndex }) => fence === undefined && toIndex < index);
}

/** Rewrites damaged fences in place; the caller fsyncs. Other damage is unchanged. */
export async function rewriteFences(
  file: DiskFile,
  damage: readonly DamagedRange[],
  salt: Uint8Array,
): Promise<void> {
  for (const { fence, position } of damage) {
    if (fence === undefined) continue;
    const bytes = new Uint8Array(FENCE_BYTES);
    writeFence(bytes, 0, fence, salt);
    await file.write(bytes, position);
  }
}
