/**
 * A *sparse snapshot* lets a log catch up from a source that has replaced some entries with skip entries. Such an
 * incomplete history cannot be appended normally. So the snapshot contains the source's entries, including the skip
 * entries, together with the resulting log state. The source is the leader or, during a restore, a sparse archive pack.
 *
 * The snapshot is written to a separate file, and then atomically replaces the log's last segments. Those segments must
 * not be truncated beforehand, because this replica may have been part of the quorum that committed their entries.
 */
import { assert, ENTRY_TYPE, ProglogError } from "#base";
import type { Entry } from "#base";
import { ENTRY_HEADER_BYTES } from "../format/entry.ts";
import { cursorOfMarker, followingSparse } from "../format/side-file.ts";
import type { PrefixMarker, Side } from "../format/side-file.ts";
import { clipped, indexAfter } from "../format/skip-entry.ts";
import * as limits from "../limits.ts";
import type { LogParts } from "../parts.ts";
import { type ProvenFile, Replacement } from "../replace/replacement.ts";
import { continues, type Cursor } from "../segment/scan.ts";
import { defaultBytesOf } from "../segment/segment-sizes.ts";
import { newSalt, type Segment } from "../segment/segment.ts";

type SparseSnapshotDeps = Pick<LogParts, "options" | "reader" | "segments">;

/** A finished sparse snapshot, ready for `LogTruncation.installSparseSnapshot`. */
export interface CheckedSparseSnapshot {
  /** The first segment that the snapshot replaces. All later segments are replaced too. */
  readonly replaced: Segment;
  readonly file: ProvenFile;
  readonly sideAfter: Side;
}

/** A sparse snapshot that is being written. It does not modify the log. Always call `drop` when done. */
export class SparseSnapshot {
  readonly #deps: SparseSnapshotDeps;
  readonly #fromIndex: number;
  readonly #replaced: Segment;
  readonly #file: Replacement;
  /** The number and total size of the `default` topic's records in the snapshot. */
  #defaultRecords = 0;
  #defaultBytes = 0;
  #checked: CheckedSparseSnapshot | undefined;

  private constructor(
    deps: SparseSnapshotDeps,
    fromIndex: number,
    replaced: Segment,
    file: Replacement,
  ) {
    this.#deps = deps;
    this.#fromIndex = fromIndex;
    this.#replaced = replaced;
    this.#file = file;
  }

  /**
   * Starts a snapshot whose new entries begin at `fromIndex`. A snapshot must replace whole segments, because the log
   * state is stored only at segment boundaries. So this first copies the local entries between the start of the segment
   * and `fromIndex`.
   */
  static async begin(deps: SparseSnapshotDeps, fromIndex: number): Promise<SparseSnapshot> {
    const { options, segments, reader } = deps;
    const replaced = segments.forIndex(fromIndex);
    if (replaced === undefined || fromIndex > replaced.end.index) {
      throw unusableSnapshot("it is not contiguous with the local log");
    }
    const file = await Replacement.open(replaced, { options, purpose: "piece" });
    const snapshot = new SparseSnapshot(deps, fromIndex, replaced, file);
    try {
      await file.writeFences(replaced.start);
      while (snapshot.cursor.index < fromIndex) {
        const wanted = { maxBytes: limits.copyStepBytes, toIndex: fromIndex - 1 };
        const entries = await reader.entries(snapshot.cursor.index, wanted);
        if (entries.length === 0) {
          throw unusableSnapshot("the log was replaced while it was being copied");
        }
        await snapshot.write(entries);
      }
      return snapshot;
    } catch (error) {
      await snapshot.drop();
      throw error;
    }
  }

  /** The position of the next entry that the snapshot needs. */
  get cursor(): Cursor {
    return this.#file.writer.cursor;
  }

  /**
   * Whether the snapshot can still be installed. False if the segment at `#fromIndex` has been replaced or evicted from
   * the local disk since the snapshot began.
   */
  get fitsLog(): boolean {
    return (
      this.#deps.segments.forIndex(this.#fromIndex) === this.#replaced && !this.#replaced.isCold
    );
  }

  get checked(): CheckedSparseSnapshot {
    assert(this.#checked !== undefined, "a sparse snapshot is finished before it is installed");
    return this.#checked;
  }

  /**
   * Appends entries to the snapshot. A skip entry that begins before `cursor` or extends past `end` is trimmed to fit.
   * Throws `UNAVAILABLE` if an entry is out of sequence. Disk errors propagate unchanged.
   */
  async write(entries: readonly Entry[], end?: Cursor): Promise<void> {
    for (const given of entries) {
      const entry = clipped(given, this.cursor, end);
      if (!continues(entry, this.cursor) || indexAfter(entry) > (end?.index ?? Infinity)) {
        throw unusableSnapshot(`entry ${given.index} is out of sequence`);
      }
      this.#file.copy(entry);
      if (entry.type !== ENTRY_TYPE.records) continue;
      this.#defaultRecords += entry.recordCount;
      this.#defaultBytes += defaultBytesOf(entry);
    }
    await this.#file.writer.flush();
  }

  /**
   * Fsyncs the snapshot file, and verifies it by reading it back. `marker` is the log state after the snapshot's last
   * entry. Throws `UNAVAILABLE` if the entries do not end at `marker`. Disk errors propagate unchanged.
   */
  async finish(marker: PrefixMarker): Promise<void> {
    const replaced = this.#replaced;
    assert(marker.firstIndex > this.#fromIndex, "a sparse snapshot has a new entry");
    await this.#file.writer.end();
    const file = await this.#file.prove(cursorOfMarker(marker));
    if (file === undefined) {
      throw unusableSnapshot("its entries do not end at the position recorded in its metadata");
    }
    const sideAfter = followingSparse({
      ...marker,
      salt: newSalt(this.#deps.options.random),
      previousFirstIndex: replaced.firstIndex,
      previousBytes: Math.max(file.sizeBytes, this.#originalBytes(marker)),
    });
    this.#checked = { replaced, file, sideAfter };
  }

  /** Deletes the snapshot's temporary file. Has no effect on a snapshot that is already installed in the log. */
  drop(): Promise<void> {
    return this.#file.drop();
  }

  /**
   * Estimates the original size of all entries that the snapshot covers, including the skipped ones. `sizesOf` bases
   * its estimates on this value.
   */
  #originalBytes({ firstIndex, nextOffset, topicBytes = 0 }: PrefixMarker): number {
    const { head } = this.#replaced;
    const recordBytes = this.#defaultBytes / Math.max(1, this.#defaultRecords);
    const defaultBytes = Math.ceil(recordBytes * (nextOffset - head.nextOffset));
    const headerBytes = (firstIndex - head.firstIndex) * ENTRY_HEADER_BYTES;
    return defaultBytes + headerBytes + Math.max(0, topicBytes - (head.topicBytes ?? 0));
  }
}

function unusableSnapshot(why: string): ProglogError {
  return new ProglogError("UNAVAILABLE", `a sparse snapshot cannot be used: ${why}`);
}
