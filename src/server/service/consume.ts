import { decodeConsumeRequest, encodeConsumeResponseAt } from "#api/codecs";
import type { ConsumeRequest } from "#api/codecs";
import {
  assert,
  batchBaseOffset,
  batchEndOffset,
  isGapBatch,
  needsFetch,
  offsetOutOfRange,
  ProglogError,
  readBatchHeader,
  spanErrorOf,
  withFields,
} from "#base";
import type { RecordCursor, Sharer, Span } from "#base";
import { cursorIn } from "#storage/compression";
import type { CallAccess } from "./access/call-access.ts";
import type { ClientSession } from "./clients/client-session.ts";
import * as baseLimits from "../../base/limits.ts";
import { handOverLarge } from "./memory/large-requests.ts";
import { readQueueOf } from "./read-queue.ts";
import { asPlainRun, inflateRun } from "./tails/inflate.ts";
import { readLargeRecord } from "./tails/large-read.ts";
import type { Run } from "./tails/page.ts";
import type { PartitionTails, Tails } from "./tails/tails.ts";
import { checkOnlyPartition, isBehind, tailsOf } from "./targets.ts";
import type { PartitionReader } from "./topics.ts";

/** A read request whose offsets are safe integers. */
export interface ReadRequest extends ConsumeRequest {
  readonly offset: number;
  readonly minOffset: number | undefined;
}

/**
 * Throws `OFFSET_OUT_OF_RANGE` for an offset above 2^53−1, which the decoder returns as a bigint. This does not check
 * whether smaller offsets exist in the partition.
 */
export function checkOffsets(log: PartitionReader, request: ConsumeRequest): ReadRequest {
  const { offset, minOffset } = request;
  if (typeof offset === "bigint") throw offsetOutOfRange(offset, log);
  if (typeof minOffset === "bigint") throw offsetOutOfRange(minOffset, log);
  return withFields(request, { offset, minOffset });
}

type Encode<T> = (cursor: RecordCursor, term: number) => T;
/** Runs `make` once the connection has memory for the response that `make` builds. */
type InSlot<T> = (make: () => Promise<T | undefined>) => Promise<T | undefined>;

/** The call that reads a single record. */
export interface RecordReader<T> {
  /** Defaults to an anonymous client. */
  readonly sender?: Sharer | undefined;
  /** The client that `consume` charges for the record. */
  readonly client?: ClientSession | undefined;
  readonly span?: Span | undefined;
  readonly inSlot?: InSlot<T> | undefined;
}

/**
 * Reads and encodes the first record at or after an offset. If an open transaction blocks that record, waits for the
 * transaction to end. `inSlot` wraps only the read and not the wait, so that waiting calls do not block others.
 *
 * Throws `OFFSET_OUT_OF_RANGE` immediately for an offset below the lowest offset. For one at or above the high
 * watermark, it first waits for a read barrier and checks again, because this server may be behind.
 */
export async function readRecord<T>(
  tails: PartitionTails,
  offset: number,
  signal: () => AbortSignal,
  encode: Encode<T>,
  reader: RecordReader<T> = {},
): Promise<T> {
  const { sender, inSlot = (make) => make() } = reader;
  const { log } = tails;
  if (offset >= log.highWatermark) await tails.all.topics.readBarrier(signal());
  const end = log.highWatermark;
  if (offset >= end) throw offsetOutOfRange(offset, log);
  for (const at = { offset, fetches: 0 }; at.offset < end;) {
    if (at.offset >= log.stableOffset) {
      await tails.waitFor(at.offset, signal(), sender, "stableOffset");
    }
    const { stableOffset } = log;
    try {
      const record = await inSlot(() => readStable(tails, at, signal, encode, reader));
      if (record !== undefined) return record;
      at.offset = stableOffset;
    } catch (error) {
      if (!needsFetch(error, at.fetches++)) throw error;
      await error.fetch(sender ?? "", signal());
    }
  }
  // Leave `offset` out of `details`. If it were present, clients would get the generic out-of-range message instead of
  // the explanation below.
  const details = { lowest: String(log.lowestOffset), next: String(end) };
  const message = `there is no record at or after offset ${offset}: the remaining offsets are a gap, such as one left by a transaction or by compaction`;
  throw new ProglogError("OFFSET_OUT_OF_RANGE", message, { details });
}

/**
 * Reads the first record at or after `at.offset`, and advances `at.offset` past any offsets that have no record.
 * Resolves with undefined if it reaches the stable offset without finding a record.
 */
async function readStable<T>(
  source: PartitionTails,
  at: { offset: number; fetches: number },
  signal: () => AbortSignal,
  encode: Encode<T>,
  { sender, span }: RecordReader<T>,
): Promise<T | undefined> {
  const { log, all } = source;
  const { offset } = at;
  if (offset < log.lowestOffset) throw offsetOutOfRange(offset, log);
  const cached = log.readCached(offset, 1);
  const plain = cached === undefined ? undefined : asPlainRun(cached);
  const encoded = plain && recordOf(plain, offset, encode);
  if (at.fetches === 0) source.countRead(1);
  if (encoded !== undefined) return encoded;
  for (let next = offset; next < log.stableOffset;) {
    // After the first batch, read in larger chunks, because a gap can span many batches.
    const maxBytes = next === offset ? 1 : baseLimits.readChunkBytes;
    const { found, endOffset, isLarge } = await all.recordReads.run(
      async () => {
        const batches = await traced(span, "log.read", () => log.read(next, maxBytes, signal()));
        const batch = batches.find((each) => !isGapBatch(each)) ?? batches.at(-1);
        assert(batch !== undefined, "a read below the stable offset has a batch");
        next = Math.max(next, batchBaseOffset(batch));
        const run = await inflateRun([batch], sender);
        const { isLarge = false } = run;
        const found = isLarge ? undefined : recordOf(run, next, encode);
        return { found, endOffset: batchEndOffset(batch), isLarge };
      },
      readQueueOf(sender ?? "", log),
    );
    // Reading a large record can involve a long wait, so it runs without holding a `recordReads` slot.
    const range = { offset: next, endOffset };
    const { chunk: record, nextOffset } = isLarge
      ? await readLargeRecord(source, range, encode, signal(), sender)
      : { chunk: found, nextOffset: endOffset };
    if (record !== undefined) return record;
    at.offset = next = nextOffset;
    at.fetches = 0;
  }
  return undefined;
}

/** The first record at or after an offset; undefined if the rest of its batch has none. */
function recordOf<T>(run: Run, offset: number, encode: Encode<T>): T | undefined {
  const batch = run.batches[0];
  assert(batch !== undefined, "a read below the stable offset returns a batch");
  const cursor = cursorIn(batch, run.inflated?.get(batch));
  cursor.skipTo(offset);
  if (!cursor.next()) return undefined;
  return encode(cursor, readBatchHeader(batch).leaderEpoch);
}

/** Runs work in a child span if the call is traced. */
async function traced<T>(span: Span | undefined, name: string, work: () => Promise<T>): Promise<T> {
  const part = span?.child(name);
  try {
    const result = await work();
    part?.end();
    return result;
  } catch (caught) {
    part?.end(spanErrorOf(ProglogError.from(caught)));
    throw caught;
  }
}

/** Implements Consume: one record. */
export async function consume(
  all: Tails,
  bytes: Buffer,
  signal: () => AbortSignal,
  reader: RecordReader<Buffer> = {},
  access?: CallAccess,
): Promise<Buffer> {
  const decoded = decodeConsumeRequest(bytes);
  const found = tailsOf(all, decoded, access, signal);
  const tails = found instanceof Promise ? await found : found;
  if (decoded.partitionCount === 1) checkOnlyPartition(all.topics, tails.log);
  const request = checkOffsets(tails.log, decoded);
  if (request.minOffset !== undefined && isBehind(tails.log, request)) {
    await tails.waitFor(request.minOffset, signal(), reader.sender);
  }
  const view = tails.viewFor(request.decode, access, reader.sender);
  const response = await readRecord(view, request.offset, signal, encodeConsumeResponseAt, reader);
  reader.client?.consumed(view.log.topic, response.length);
  return handOverLarge(response);
}
