/**
 * Maps between a partition's offsets and its leader epochs, for Kafka clients. A batch's leader epoch is the Raft term
 * in which it was appended, so epochs never decrease along a partition. No index has them: a lookup reads single
 * batches. It never waits for the archive, because one request can name a thousand cold partitions.
 *
 * Clients need these responses before they can fetch anything, so a lookup never fails because of a damaged batch, a
 * slow disk or an archived batch. It returns a less exact result instead, which no client takes for a truncation.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  batchEndOffset,
  batchHasGaps,
  ColdRead,
  isGapBatch,
  ProglogError,
  readBatchHeader,
} from "#base";
import type { Semaphore, Sharer } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { processMeter } from "./memory/meter.ts";
import { SearchSlots } from "./search/search-slots.ts";
import type { PartitionReader } from "./topics.ts";

export const UNKNOWN_EPOCH = -1;

export interface EpochOffset {
  readonly offset: number;
  readonly leaderEpoch: number;
}

/** Shared by all lookups of one request. */
export interface EpochLookup {
  readonly sender: Sharer;
  /** The current Raft term. */
  readonly term: number;
  /** The `performance.now()` value from which nothing more is read. */
  readonly endMs: number;
  readonly signal?: AbortSignal | undefined;
  /** A mutex that makes the lookups take turns, one read at a time. */
  readonly turns: Semaphore;
}

/** Consecutive offsets, `[from, to)`, that a consumer would receive with one leader epoch. */
interface Span {
  readonly from: number;
  readonly to: number;
  /** `UNKNOWN_EPOCH` if only the archive has it. */
  readonly leaderEpoch: number;
  /** The epoch began at or before this offset. */
  readonly beganBy: number;
}

/** Separate from the slots of timestamp searches, whose long steps would delay consumers after a failover. */
const slots = new SearchSlots();
/** The last result of `logStart` for each partition. Lag monitors ask for all partitions again and again. */
const starts = new WeakMap<PartitionReader, EpochOffset>();

/**
 * The partition's lowest offset with the epoch of the batch there, or with `UNKNOWN_EPOCH` if that batch cannot be read
 * in time or only the archive has its epoch. An empty partition has the current term.
 */
export async function logStart(log: PartitionReader, lookup: EpochLookup): Promise<EpochOffset> {
  const { term } = lookup;
  // Repeats only if retention has deleted the offset during the read.
  for (;;) {
    const offset = log.lowestOffset;
    const known = starts.get(log);
    if (known?.offset === offset) return known;
    if (offset >= log.highWatermark || known?.leaderEpoch === term) {
      return { offset, leaderEpoch: term };
    }
    if (isOver(lookup)) return { offset, leaderEpoch: UNKNOWN_EPOCH };
    const span = await spanAt(log, offset, lookup);
    if (span !== undefined) starts.set(log, { offset, leaderEpoch: span.leaderEpoch });
    else if (offset === log.lowestOffset) return { offset, leaderEpoch: UNKNOWN_EPOCH };
  }
}

/**
 * The offset at which the first epoch after `epoch` begins, with the epoch of the batch before that offset. If there is
 * no such batch, the result has `epoch` itself. The offset can be too high, up to the high watermark, but never too low.
 */
export async function epochEnd(
  log: PartitionReader,
  epoch: number,
  lookup: EpochLookup,
): Promise<EpochOffset> {
  let low = log.lowestOffset;
  let high = log.highWatermark;
  let offset = high;
  let leaderEpoch = epoch;
  if (epoch >= lookup.term) return { offset, leaderEpoch };
  // After a failover, the epoch ends at or near the high watermark. So search backwards in growing steps, and then bisect.
  for (let step = 1; low < high; step *= 2) {
    const span = await spanAt(log, Math.max(high - step, Math.floor((low + high) / 2)), lookup);
    if (span === undefined || span.leaderEpoch === UNKNOWN_EPOCH) {
      return { offset, leaderEpoch: epoch };
    }
    if (span.leaderEpoch <= epoch) {
      low = span.to;
      leaderEpoch = span.leaderEpoch;
    } else {
      high = span.from;
      offset = Math.min(offset, Math.max(low, span.beganBy));
    }
  }
  return { offset, leaderEpoch };
}

function isOver({ endMs, signal }: EpochLookup): boolean {
  return performance.now() >= endMs || signal?.aborted === true;
}

/** Undefined if the batch at `offset` cannot be read in time. */
async function spanAt(
  log: PartitionReader,
  offset: number,
  lookup: EpochLookup,
): Promise<Span | undefined> {
  const { sender, turns } = lookup;
  const read = async (): Promise<Span | undefined> => {
    if (isOver(lookup)) return undefined;
    const span = await processMeter().during(baseLimits.batchBytesMax, () => readSpan(log, offset));
    // Yield explicitly, because a read from memory does not yield to the event loop.
    await nextTurn();
    return span;
  };
  try {
    return await turns.run(async () => (isOver(lookup) ? undefined : slots.run(sender, read)));
  } catch (error) {
    if (error instanceof ProglogError) return undefined;
    throw error;
  }
}

async function readSpan(log: PartitionReader, offset: number): Promise<Span | undefined> {
  try {
    const [batch] = await log.read(offset, 1, undefined, "uncommitted");
    return batch === undefined ? undefined : spanOf(batch, log);
  } catch (error) {
    if (!(error instanceof ColdRead)) throw error;
    error.abandon();
    const { leaderEpoch = UNKNOWN_EPOCH } = error;
    return { from: offset, to: offset + 1, leaderEpoch, beganBy: offset };
  }
}

function spanOf(batch: Uint8Array, log: PartitionReader): Span {
  const { baseOffset: from, leaderEpoch } = readBatchHeader(batch);
  const to = batchEndOffset(batch);
  if (log.isCompacted !== true || !batchHasGaps(batch)) {
    return { from, to, leaderEpoch, beganBy: from };
  }
  // Compaction assigns the offsets of removed records to the following batches, even if those have a later epoch. A
  // consumer may have read the removed records earlier, so only a surviving record shows that the epoch has begun.
  return { from, to, leaderEpoch, beganBy: isGapBatch(batch) ? Infinity : to - 1 };
}
