/** The interface through which a log reads the entries of its cold segments from the archive. */
import { type Entry, hasCode, type ProglogError } from "#base";
import type { PrefixMarker } from "../format/side-file.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { IntactParts } from "../segment/readable-entries.ts";
import type { Cursor } from "../segment/scan.ts";
import type { Run } from "../sorted/chunk-format.ts";
import type { KnownErasure } from "../topics/erasures.ts";

export interface ColdSource {
  /** Whether every entry between `from` and `to` is in a pack that is both in the archive's catalog and verified. */
  covers(from: Cursor, to: Cursor): Promise<boolean>;
  /**
   * Durably records whether the archive holds the only copy of some entries. Set before a segment is evicted, and
   * cleared after the last cold segment has been downloaded back to the local disk.
   */
  setOnlyCopy(isOnlyCopy: boolean): Promise<void>;
  /**
   * Passes the entries from `fromIndex` to `toIndex` to `take`, in order. Entries before the archive's first pack are
   * omitted. The arguments of `take` are:
   *
   * - `entries`: a skip entry is passed whole, so it can cover indexes outside the range or already passed.
   * - `requiredCommitIndex`: records may be missing from `entries` because an entry up to this index removed them.
   * - `isSparse`: the entries come from a sparse pack, and must not be replayed to rebuild the log state.
   * - `memory`: a buffer that the payloads may be views of. `take` may keep it, and detach it after the read.
   *
   * Throws `UNAVAILABLE` or `DATA_LOSS`. For `DATA_LOSS`, the details `from_index` and `to_index` name the first and
   * last lost entry. `UNAVAILABLE` has these details too if it has the detail `frozen` (the entries are in an offline
   * storage class) or `absent` (the store has no such archive).
   */
  read(
    fromIndex: number,
    toIndex: number,
    take: (
      entries: readonly Entry[],
      requiredCommitIndex: number,
      isSparse?: boolean,
      memory?: ArrayBuffer,
    ) => Promise<void> | void,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Estimates how many bytes a `read` of these entries would download, or returns `Infinity` if that is unknown. Does
   * not contact the archive.
   */
  bytesIn(range: IndexRange): number;
  readonly runs?: RunSource;
  /**
   * Returns the offset range and size of the `default` topic in each pack, in order. Reads no packs. Throws
   * `UNAVAILABLE`.
   */
  defaultSpans(): Promise<DefaultSpan[]>;
  /** Returns a predicate that tells whether an erasure's records may still be in the archive. Throws `UNAVAILABLE`. */
  pendingErasures(): Promise<(erasure: KnownErasure) => boolean>;
  /**
   * Returns the ranges of entries already known to be missing from the archive. Reads no packs. Throws `UNAVAILABLE`.
   */
  missing(): Promise<IndexRange[]>;
  /**
   * If the archive's retention has deleted the pack with the entry `index`, returns a snapshot of the log state at the
   * start of the oldest remaining pack. Otherwise returns undefined.
   */
  startAfter(index: number, signal: AbortSignal): Promise<PrefixMarker | undefined>;
}

/**
 * Locates runs in sorted packs. Such a pack is divided into chunks, in which each partition's batches are stored
 * together as runs. A reader can therefore download one partition without the others.
 */
export interface RunSource {
  /** Whether the entry `index` is probably in a sorted chunk of a pack. Does not contact the archive. */
  mayBeSorted(index: number): boolean;
  /**
   * Finds the pack that contains the entry `index`, and returns the partition's runs in it and the index after the
   * pack. Returns undefined if the pack is not sorted by partition. Throws a `ProglogError` if the pack's directory of
   * runs cannot be read.
   */
  runsAt(
    index: number,
    id: PartitionId,
  ): Promise<{ readonly runs: readonly ArchivedRun[]; readonly nextIndex: number } | undefined>;
  /**
   * Downloads the sorted chunk that contains the entry `index`, and returns what is intact in it. Returns undefined if
   * the archive has no such chunk. Throws a `ProglogError` if the store fails.
   */
  remainsAt(index: number, signal: AbortSignal): Promise<ArchivedRemains | undefined>;
}

/** What the checksums prove to be intact in a damaged chunk. Both lists are in log order. */
export interface ChunkRemains {
  readonly entries: readonly Entry[];
  /** The batches in intact runs, for each entry that is not in `entries`. */
  readonly partial: readonly IntactParts[];
}

export interface ArchivedRemains extends ChunkRemains, Pick<RunPack, "requiredCommitIndex"> {
  /** The index after the chunk's last entry. */
  readonly nextIndex: number;
}

export interface ArchivedRun extends Run {
  readonly pack: RunPack;
  readonly objectPosition: number;
}

export interface RunPack {
  readonly key: string;
  readonly firstIndex: number;
  /** A replica must have committed this index before it serves records from the pack. See `ColdSource.read`. */
  readonly requiredCommitIndex: number;
  /** Reads a byte range of the pack's object with one request. */
  read(from: number, to: number, signal: AbortSignal): Promise<Uint8Array>;
}

/** An offset range [`from`, `to`) of the `default` topic, and the total size of the batches in that range. */
export interface DefaultSpan {
  readonly from: number;
  readonly to: number;
  readonly bytes: number;
}

/** The entries from `from` up to but not including `to`. */
export interface IndexRange {
  readonly from: number;
  readonly to: number;
}

/** The entries that an error of `ColdSource.read` names as lost. */
export function lostRangeOf(error: unknown): IndexRange | undefined {
  return hasCode(error, "DATA_LOSS") ? rangeIn(error) : undefined;
}

/** If `ColdSource.read` failed because entries are frozen (in an offline storage class), returns their range. */
export function frozenRangeOf(error: unknown): IndexRange | undefined {
  return hasCode(error, "UNAVAILABLE") && "frozen" in error.details ? rangeIn(error) : undefined;
}

/**
 * If `ColdSource.read` failed because the configured location has no archive with the requested entries, returns their
 * range. The entries are not necessarily lost, because their archive may be in another location.
 */
export function absentRangeOf(error: unknown): IndexRange | undefined {
  return hasCode(error, "UNAVAILABLE") && "absent" in error.details ? rangeIn(error) : undefined;
}

function rangeIn({ details }: ProglogError): IndexRange | undefined {
  const from = Number(details["from_index"]);
  const to = Number(details["to_index"]) + 1;
  return from < to ? { from, to } : undefined;
}

/** A pack's log state and indexes. A new log can create a cold segment from these without downloading the entries. */
export interface ColdPack {
  readonly side: PrefixMarker;
  /** The total size of the pack's entries. */
  readonly sizeBytes: number;
  readonly index: Uint8Array;
  readonly time: Uint8Array;
  readonly parts: Uint8Array;
}

/** Takes the place of a `ColdPack` for a range of entries whose index files are lost from the archive. */
export interface LostPack {
  readonly start: Cursor;
  /** The log state before (`side`) and after (`next`) the lost entries. `side` is undefined if it was lost too. */
  readonly side: PrefixMarker | undefined;
  readonly next: PrefixMarker;
  readonly sizeBytes: number;
}

export type ColdPacks = AsyncIterable<ColdPack | LostPack> | Iterable<ColdPack | LostPack>;

/** The counters are totals since the log was opened. */
export interface TieringStatus {
  /** The limit for the sum of `localBytes` and `indexBytes`; 0 if there is no limit. */
  readonly limitBytes: number;
  /** The size of the entries on the local disk. */
  readonly localBytes: number;
  /** The size of the `.side` and index files of cold segments, which stay on the local disk. */
  readonly indexBytes: number;
  readonly coldBytes: number;
  readonly coldSegments: number;
  /**
   * The number of cold segments with lost entries: entries that neither the archive nor another replica could supply.
   */
  readonly lostSegments: number;
  readonly fetches: number;
  readonly failedFetches: number;
  readonly fetchedBytes: number;
  readonly fetchSeconds: number;
  readonly evictions: number;
}
