import {
  misconfigured,
  type ProglogError,
  sameThread,
  silentObserver,
  soleVoter,
  systemClock,
  systemRandom,
} from "#base";
import type { Clock, Configuration, JobRunner, Observer, Random } from "#base";
import { memoryPlan } from "#memory";
import type { Disk } from "./disk/disk.ts";
import type { FilePool } from "./disk/file-pool.ts";
import { realDisk } from "./disk/real-disk.ts";
import { noSideState } from "./format/control-entries.ts";
import type { SideState } from "./format/control-entries.ts";
import * as baseLimits from "../../base/limits.ts";
import * as limits from "./limits.ts";
import type { ChunkCache } from "./sorted/chunk-cache.ts";

/** Options for opening a log. Only `directory` is required. */
export interface LogOptions {
  /** The existing directory for the segments and `raft.state`. */
  readonly directory: string;
  readonly disk?: Disk;
  readonly clock?: Clock;
  readonly random?: Random;
  readonly observer?: Observer;
  /** Runs the heavy steps of background work. Default: on the event loop. */
  readonly jobs?: JobRunner;
  readonly state?: SideState;
  /**
   * Creates an empty object of the same type as `state`. To recompute a damaged `.side` file, the log replays entries
   * into this object.
   */
  readonly newState?: () => SideState | undefined;
  /** The Raft configuration and the vote with which a newly created log starts. */
  readonly initial?: { readonly configuration: Configuration; readonly vote: number };
  /**
   * - `make`: creates a log if there is none, as at the first start.
   * - `refuse`: throws `DATA_LOSS`, because an existing log was lost.
   * - `damaged`: starts an empty log without a configuration, to be restored from other replicas.
   */
  readonly ifMissing?: "make" | "refuse" | "damaged";
  /** Opens a segment whose `.log` file is missing as a damaged one, instead of throwing `DATA_LOSS`. */
  readonly toleratesMissingFiles?: boolean;
  /**
   * Whether segments have been evicted to the archive. `cold.list` says which ones. If that list is missing or damaged,
   * an absent segment file may have been evicted, and does not prove data loss.
   */
  readonly hasColdSegments?: boolean;
  /** The id of the replica that opens the log. Defaults to the first voter in the log's configuration. */
  readonly replicaId?: number;
  /**
   * If true, a damaged log is opened even if the state rebuilt from it will permanently differ from that of the other
   * replicas.
   */
  readonly salvages?: boolean;
  /**
   * The approximate maximum size of a segment, at most 2 GiB.
   * @defaultValue 128 MiB
   */
  readonly segmentBytesMax?: number;
  /**
   * The size of the cache for the newest entries. The default is lower with less than 1 GiB of memory.
   * @defaultValue 8 MiB
   */
  readonly tailCacheBytesMax?: number;
  /**
   * After this long without an append, the log records how much of it is durable: it updates the synced mark in
   * `raft.state`. A fence in the segment follows once the pause has lasted a second.
   * @defaultValue 20
   */
  readonly idleFenceMs?: number;
  /**
   * If false, entries are acknowledged before they are durable. For development only.
   * @defaultValue `true`
   */
  readonly fsync?: boolean;
  /**
   * New data is rejected if free space is below this, or below the size of one segment.
   * @defaultValue 64 MiB
   */
  readonly freeBytesMin?: number;
  /**
   * The rate at which sealed segments are checked in the background. 0 disables the check.
   * @defaultValue 8 MiB
   */
  readonly scrubBytesPerSecond?: number;
  /**
   * Limits the read rate of the background rewrites that drop removed and erased records from sealed segments. 0
   * disables these rewrites, so the records' data stays on the disk. By default, the rate adapts to the backlog. If the
   * limit is below the append rate, the disk can fill up despite retention.
   */
  readonly reclaimBytesPerSecond?: number;
  /**
   * Whether sealed segments with many small batches are rewritten in the order of their partitions, which speeds up
   * reads of one partition. If false, segments that are already sorted stay readable.
   * @defaultValue true
   */
  readonly sortSegments?: boolean;
  /** @internal The size of the chunks in which segments are sorted by partition. */
  readonly sortedChunkBytes?: number;
  /**
   * Called once after a failed write or fsync. The log then acknowledges nothing more, and the page
   * cache may differ from the disk, so the process should exit.
   */
  readonly onFailure?: (error: ProglogError) => void;
}

/** The log's options with defaults filled in, plus the pool of open files that all components of the log share. */
export interface ResolvedLogOptions extends Required<LogOptions> {
  readonly files: FilePool;
  readonly chunkCache: ChunkCache;
}

/** Throws `CONFIGURATION` if the segment size is invalid. */
export function resolveLogOptions(options: LogOptions): Required<LogOptions> {
  const { segmentBytesMax = baseLimits.segmentBytesMax } = options;
  if (!(segmentBytesMax > 0 && segmentBytesMax <= baseLimits.segmentBytesHighest)) {
    const message = `the segment size must be between 1 and ${baseLimits.segmentBytesHighest} bytes, not ${segmentBytesMax}`;
    throw misconfigured(message);
  }
  const given = Object.fromEntries(
    Object.entries(options).filter(([, value]) => value !== undefined),
  ) as unknown as LogOptions;
  return {
    disk: realDisk,
    clock: systemClock,
    random: systemRandom,
    observer: silentObserver,
    jobs: sameThread,
    state: noSideState,
    newState: () => (options.state === undefined ? noSideState : undefined),
    initial: { configuration: soleVoter({ replicaId: 1, name: "local" }), vote: 1 },
    ifMissing: "make",
    toleratesMissingFiles: false,
    hasColdSegments: false,
    replicaId: 0,
    salvages: false,
    segmentBytesMax: baseLimits.segmentBytesMax,
    tailCacheBytesMax: memoryPlan().tailCacheBytes,
    idleFenceMs: limits.idleFenceMs,
    fsync: true,
    freeBytesMin: limits.freeBytesMin,
    scrubBytesPerSecond: limits.scrubBytesPerSecond,
    reclaimBytesPerSecond: Infinity,
    sortSegments: true,
    sortedChunkBytes: memoryPlan().sortedChunkBytes,
    onFailure: () => undefined,
    ...given,
  };
}
