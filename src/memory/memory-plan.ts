/**
 * Divides the memory limit of a process. Every cache, buffer and thread pool of a server takes its size from here.
 *
 * Only amounts that trade memory for speed belong in this file. Limits on records, stored batches and replicated
 * tables are in the `limits.ts` files, because all servers of a cluster must agree on them. A single entry may
 * therefore exceed any size below.
 */
const MiB = 2 ** 20;

/** The limits for which the tables have a column. Values between them are interpolated. */
const LIMITS_MIB = [256, 512, 1_024, 4_096] as const;
type Row = readonly [number, number, number, number];

/** The smallest limit in which ordinary use works. Nothing in the tables shrinks any further. */
export const MEMORY_LIMIT_BYTES_MIN: number = LIMITS_MIB[0] * MiB;
/** A process that shares its memory with other programs sizes its budgets as if its limit were at most this. */
const SHARED_LIMIT_MIB = 1_024;

/** Budgets that come on top of `requestBytes`, the runtime and the live objects. */
const OWN_MIB = {
  /** The newest batches, for readers at the end of a partition. */
  tailCacheBytes: [2, 4, 8, 32],
  /** The newest entries, for followers that are up to date. Two large entries count for 6 MiB, and must fit. */
  raftTailBytes: [7, 8, 8, 32],
  /** Older entries that were read for followers. */
  catchUpBytes: [4, 16, 40, 40],
  /** The indexes of sealed segments. */
  indexCacheBytes: [6, 24, 64, 256],
  /** The blocks that partitions have in cold segments. */
  coldBlockCacheBytes: [1, 4, 8, 32],
  /** Encoded records that the readers of one wire format share. */
  pageCacheBytes: [2, 6, 16, 64],
  /** The delayed records of one topic that are due, and those that are being rescheduled. */
  delayedRecordBytes: [2, 8, 16, 16],
  /** Appends of all gRPC streams that have no response yet. */
  grpcAppendingBytes: [6, 12, 24, 24],
  /** In-flight Kafka appends: enough for the current write and the next, and at most half of one user's share. */
  kafkaAppendingBytes: [4, 8, 12, 12],
  /** A tail object of the archive, until its upload is confirmed. A larger backlog is split into several objects. */
  archiveTailBytes: [4, 8, 16, 16],
  /** The objects that a restore reads more than once, and those that it downloads ahead. Others are streamed. */
  restoreKeptBytes: [16, 32, 64, 64],
  restoreReadAheadBytes: [16, 32, 32, 32],
} as const;

/** Garbage is short-lived, so `SHARED_LIMIT_MIB` does not cap these budgets. */
const GARBAGE_MIB = {
  /** The young generation of the main thread. V8 needs twice this size. */
  semiSpaceBytes: [2, 8, 16, 64],
  /**
   * V8 frees short-lived buffers when they reach a multiple of this size. With Node 24's default of 32, a full
   * collection would be triggered first, every 64 MB.
   */
  youngBufferBytes: [2, 4, 8, 8],
  /** The dead objects and buffers of the main thread, while the process is above `pressureBytes`. */
  garbageBytes: [16, 64, 192, 768],
  /** Like `garbageBytes`, for a background thread, and for a schema thread. */
  poolThreadGarbageBytes: [6, 16, 64, 256],
  schemaThreadGarbageBytes: [6, 16, 32, 32],
} as const;

/** The memory meter counts these as a part of `requestBytes`, so requests wait while they are in use. */
const METERED_MIB = {
  /** The batches that readers of interleaved partitions have loaded together. */
  windowCacheBytes: [8, 16, 32, 128],
  /** The positions of evicted batches that lagging readers still need. */
  windowPlacesBytes: [2, 6, 16, 64],
  /** The frames that are sorted together. Sorting them takes three times this size for a moment. */
  sortedChunkBytes: [2, 4, 8, 8],
  /** The sorted chunks from which entries are being restored, in the log and in the archive. */
  sortedChunkCacheBytes: [5, 10, 20, 64],
  /** Entries that were downloaded from the archive. */
  coldCacheBytes: [12, 28, 48, 192],
  /** The records that wait for workers. */
  workerCacheBytes: [8, 24, 64, 256],
  /** Part of `workerCacheBytes`: one read for the cursors of all partitions of a topic. */
  cursorReadBytes: [2, 4, 8, 8],
  /** Part of `workerCacheBytes`: the cached portion of one large batch. The rest is decompressed again on demand. */
  largeBatchKeptBytes: [4, 8, 8, 8],
  /** The young generation of a background thread, and that of a schema thread. */
  poolThreadYoungBytes: [2, 4, 8, 8],
  schemaThreadYoungBytes: [3, 6, 24, 24],
  /** A schema thread keeps its schemas parsed. Beyond this size, a new thread replaces it. */
  schemaCacheBytes: [24, 48, 80, 96],
} as const;

const COUNTS = {
  /** The partitions that `mirror` follows with streams, and those that it visits at a time. Each needs about 6 MiB. */
  mirrorPartitions: [6, 16, 16, 16],
  /** Background work has few jobs at a time, so further threads would be idle. */
  poolThreads: [1, 2, 4, 4],
  /** Anonymous clients together may use all but one of the schema threads. */
  schemaThreads: [2, 2, 3, 3],
} as const;

/** Requests consist partly of JavaScript objects, so their budget is also capped at a fraction of the heap. */
const REQUESTS = { ofLimit: 1 / 4, ofHeap: 3 / 8, bytesMin: 16 * MiB };
export const REQUEST_BYTES_MAX: number = 1_024 * MiB;
const KEY_TABLE_OF_REQUESTS = 1 / 4;
/** The fraction of the heap for running calls. They need about as much memory again outside the heap. */
const CALLS_OF_HEAP = 0.4;
/** The fraction of the memory limit for the old generation. Buffers, threads and the page cache need the rest. */
const HEAP_OF_LIMIT = 0.6;
const PRESSURE_OF_LIMIT = 0.5;
const CRITICAL_OF_LIMIT = 0.8;
/** The young generation of Node 20, with which the shares of the heap were measured. */
export const MEASURED_YOUNG_BYTES: number = 48 * MiB;

export interface AvailableMemory {
  readonly limitBytes: number;
  /** V8's limit for the heap of the main thread. */
  readonly heapBytes: number;
  /** Whether the limit is meant for the server alone, unlike the memory of a machine or of an application. */
  readonly isDedicated: boolean;
}

type Columns<Table> = { readonly [Name in keyof Table]: number };

export interface MemoryPlan extends Columns<
  typeof OWN_MIB & typeof GARBAGE_MIB & typeof METERED_MIB & typeof COUNTS
> {
  readonly limitBytes: number;
  /** The largest old generation that leaves enough memory for buffers, threads and the page cache. */
  readonly oldSpaceBytes: number;
  /** Above `pressureBytes`, V8 starts incremental collections sooner. Above `criticalBytes`, the server forces them. */
  readonly pressureBytes: number;
  readonly criticalBytes: number;
  /** The limit of the memory meter: requests and unsent responses of all connections. */
  readonly requestBytes: number;
  /** The part of `requestBytes` that the keys of a compaction round may take. More keys take more passes. */
  readonly keyTableBytes: number;
  /** The heap for the objects and headers of running calls. */
  readonly callBytes: number;
}

export function planMemory({ limitBytes, heapBytes, isDedicated }: AvailableMemory): MemoryPlan {
  const columnMiB = Math.min(limitBytes / MiB, isDedicated ? Infinity : SHARED_LIMIT_MIB);
  const oldSpaceBytes = Math.floor(HEAP_OF_LIMIT * limitBytes);
  const usableHeapBytes = Math.min(heapBytes, oldSpaceBytes + MEASURED_YOUNG_BYTES);
  const requestBytes = Math.min(
    REQUEST_BYTES_MAX,
    Math.max(REQUESTS.ofLimit * limitBytes, REQUESTS.bytesMin),
    REQUESTS.ofHeap * usableHeapBytes,
  );
  return {
    ...columnOf(GARBAGE_MIB, limitBytes / MiB, MiB),
    ...columnOf({ ...OWN_MIB, ...METERED_MIB }, columnMiB, MiB),
    ...columnOf(COUNTS, columnMiB, 1),
    limitBytes,
    oldSpaceBytes,
    pressureBytes: PRESSURE_OF_LIMIT * limitBytes,
    criticalBytes: CRITICAL_OF_LIMIT * limitBytes,
    requestBytes,
    keyTableBytes: Math.floor(KEY_TABLE_OF_REQUESTS * requestBytes),
    callBytes: CALLS_OF_HEAP * usableHeapBytes,
  };
}

function columnOf<Table extends Record<string, Row>>(
  table: Table,
  limitMiB: number,
  unit: number,
): Columns<Table> {
  const values = Object.entries(table).map(([name, row]) => [
    name,
    unit * Math.floor(interpolate(row, limitMiB)),
  ]);
  return Object.fromEntries(values) as Columns<Table>;
}

function interpolate(row: Row, limitMiB: number): number {
  const upper = LIMITS_MIB.findIndex((each) => each >= limitMiB);
  if (upper <= 0) return upper === 0 ? row[0] : row[3];
  const [lowMiB, highMiB] = LIMITS_MIB.slice(upper - 1) as [number, number];
  const [low, high] = row.slice(upper - 1) as [number, number];
  return low + ((high - low) * (limitMiB - lowMiB)) / (highMiB - lowMiB);
}
