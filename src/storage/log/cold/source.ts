/** The interface through which a log reads the entries of its cold segments from the archive. */
import { type Entry, hasCode, type ProglogError } from "#base";
import type { PrefixMarker } from "../format/side-file.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { Cursor } from "../segment/scan.ts";
import type { Run } from "../sorted/chunk-format.ts";
import type { KnownErasure } from "../topics/erasures.ts";

export interface ColdSource {
  /** Whether listed and verified packs have all entries between two positions. */
  covers(from: Cursor, to: Cursor): Promise<boolean>;
  /** Records durably whether the log depends on the archive: before an eviction, and after the last fetch back. */
  setOnlyCopy(isOnlyCopy: boolean): Promise<void>;
  /**
   * Passes the entries from `fromIndex` to `toIndex` to `take` in order, except those before the first pack. They lack
   * records that entries up to `requiredCommitIndex` have removed. A skip is never clipped: it can begin before the
   * range or before the end of the entries already passed, and end after the range. If `isSparse` is set, the entries
   * are from a sparse pack, and must not be replayed. `memory` is a buffer that payloads may be views of. `take` may
   * keep it, and detach it after the read.
   *
   * Throws `UNAVAILABLE`, or `DATA_LOSS` with the first and the last lost entry in the details `from_index` and
   * `to_index`. An `UNAVAILABLE` error also has these details in two cases: along with `frozen` if the object store
   * keeps the entries offline, and along with `absent` if the store has no such archive.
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
  /** Estimates how many bytes a `read` of these entries would download, without a request. Infinity if unknown. */
  bytesIn(range: IndexRange): number;
  readonly runs?: RunSource;
  /** The records of `default` in each pack, in order, without reading the packs. Throws `UNAVAILABLE`. */
  defaultSpans(): Promise<DefaultSpan[]>;
  /** Returns a predicate that tells whether an erasure's records may still be in the archive. Throws `UNAVAILABLE`. */
  pendingErasures(): Promise<(erasure: KnownErasure) => boolean>;
  /** The entries that the archive knows to be lost, without reading its packs. Throws `UNAVAILABLE`. */
  missing(): Promise<IndexRange[]>;
  /** The state before the first pack, if retention has deleted the pack that contained the entry `index`. */
  startAfter(index: number, signal: AbortSignal): Promise<PrefixMarker | undefined>;
}

/** The runs in the sorted chunks of packs. */
export interface RunSource {
  /** Whether an entry is probably in a sorted chunk. This makes no request. */
  mayBeSorted(index: number): boolean;
  /**
   * The runs that a partition has in the pack with this entry, and the index after that pack. Undefined if the pack
   * is not sorted. Throws a `ProglogError` if its directory cannot be read.
   */
  runsAt(
    index: number,
    id: PartitionId,
  ): Promise<{ readonly runs: readonly ArchivedRun[]; readonly nextIndex: number } | undefined>;
}

export interface ArchivedRun extends Run {
  readonly pack: RunPack;
  readonly objectPosition: number;
}

export interface RunPack {
  readonly key: string;
  readonly firstIndex: number;
  /** See `ColdSource.read`. */
  readonly requiredCommitIndex: number;
  /** Reads a byte range of the pack's object with one request. */
  read(from: number, to: number, signal: AbortSignal): Promise<Uint8Array>;
}

/** The offsets of `default` from `from` up to but not including `to`, and the size of their batches. */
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

/** The entries that an error of `ColdSource.read` names as frozen. */
export function frozenRangeOf(error: unknown): IndexRange | undefined {
  return hasCode(error, "UNAVAILABLE") && "frozen" in error.details ? rangeIn(error) : undefined;
}

/**
 * The entries that an error of `ColdSource.read` names as absent, because the location has no archive with them. They
 * may be in another location.
 */
export function absentRangeOf(error: unknown): IndexRange | undefined {
  return hasCode(error, "UNAVAILABLE") && "absent" in error.details ? rangeIn(error) : undefined;
}

function rangeIn({ details }: ProglogError): IndexRange | undefined {
  const from = Number(details["from_index"]);
  const to = Number(details["to_index"]) + 1;
  return from < to ? { from, to } : undefined;
}

/** A pack without its entries, from which a new log makes a cold segment. */
export interface ColdPack {
  readonly side: PrefixMarker;
  /** The size of its entries. */
  readonly sizeBytes: number;
  readonly index: Uint8Array;
  readonly time: Uint8Array;
  readonly parts: Uint8Array;
}

/** Entries whose indexes the archive has lost. */
export interface LostPack {
  readonly start: Cursor;
  /** The states before and after the lost entries. `side` is undefined if that state is lost too. */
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
  /** Cold segments with entries that a download has found neither in the archive nor on another replica. */
  readonly lostSegments: number;
  readonly fetches: number;
  readonly failedFetches: number;
  readonly fetchedBytes: number;
  readonly fetchSeconds: number;
  readonly evictions: number;
}
