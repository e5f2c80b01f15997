import {
  type ConsumeBatchResponse,
  decodeConsumeBatchResponse,
  encodeConsumeRequest,
  hasErrorInfo,
  type RequestedTopic,
} from "#protocols/api";
import {
  batchEndOffset,
  type BatchHeader,
  type ErrorCode,
  isIncompleteBatch,
  ProglogError,
  readBatchHeader,
  splitBatches,
  storedCrcOf,
  withFields,
} from "#base";
import { type Connection, decodeAnswer, serverOf } from "../connection/connection.ts";
import type { Routing } from "../connection/route.ts";
import { Backoff, type RetryPolicy } from "../retry.ts";
import { leaderHas, Silence } from "./silence.ts";

/** The offsets to read: from `from` up to but not including `end`. */
export interface ReadRange extends RequestedTopic {
  readonly from: number;
  /** Infinity: wait for new records at the end of the log. */
  readonly end: number;
  /** End early, with the batch that has this number of records. */
  readonly limit?: number;
  /** Continue after the offset that was the end of the log at the start. */
  readonly follow: boolean;
  readonly linearizable: boolean;
  readonly decode?: boolean | undefined;
  readonly minOffset: number | undefined;
  readonly signal: AbortSignal | undefined;
  /** End early, after about this number of bytes. */
  readonly bytesMax?: number;
}

/** Batches of a range, one array for each message. */
export type BatchSource = AsyncGenerator<readonly Uint8Array[], void, undefined>;

/** The batch before the next offset. A range that continues another one gets the same object. */
export interface LastBatch {
  header?: BatchHeader | undefined;
}

/**
 * Reads the batches of a range as the server stores them, one array for each message.
 *
 * After a broken connection, reading continues at the next offset. Batches cover all offsets, also
 * those without a record, so no record is skipped or repeated as long as the log is the same. To
 * detect a log that was restored from an older copy, the last batch is requested again and compared.
 *
 * A stream that waits leaves a server that is not ready, if another one is. It also leaves a server
 * that sends nothing for `patienceMs` although the records exist. Without `follow`, reading fails if
 * there is no leader for that long.
 */
export async function* readBatches(
  connection: Connection,
  range: ReadRange,
  retry: RetryPolicy,
  patienceMs: number,
  seen: LastBatch = {},
): BatchSource {
  const backoff = new Backoff(retry);
  let next = range.from;
  let left = range.limit ?? Infinity;
  // Servers count offsets, so a limit can be passed on only as long as each offset has a record.
  let hasGaps = false;
  let progressedMs = performance.now();
  let silentStreams = 0;
  let moves = 0;
  // After a deletion, another topic may have the name. Its offsets mean other records.
  let { topicEpoch } = range;
  while (next < range.end && left > 0) {
    let known = seen.header;
    const offset = known === undefined ? next : next - 1;
    const askedEnd: number = hasGaps ? range.end : Math.min(range.end, next + left);
    const maxRecords = Number.isFinite(askedEnd) ? askedEnd - offset : 0;
    const maxBytes = range.bytesMax === undefined ? 0 : range.bytesMax + (known?.batchLength ?? 0);
    const asked = withFields(range, { topicEpoch, offset, maxRecords, maxBytes });
    const request = encodeConsumeRequest(asked);
    const routing: Routing = {
      onUnready: () => {
        if (silence.mayLeave) call.destroy(SERVER_NOT_READY);
      },
    };
    const { call, release } = connection.readStream("ConsumeBatches", request, range, routing);
    const beganMs = performance.now();
    const nextBefore = next;
    let hasMessages = false;
    let hasEnded = false;
    let failure: ProglogError;
    const silence = new Silence(
      connection,
      range,
      { patienceMs, silentStreams, moves },
      (silentMs) => {
        silentStreams += 1;
        const mayBeHeld = topicEpoch !== undefined && !range.follow;
        const cause = mayBeHeld ? ": an open transaction may hold it back" : "";
        const message = `${serverOf(call)} has not sent offset ${next} for ${silentMs} ms${cause}`;
        routing.avoidServer?.();
        call.destroy(new ProglogError("UNAVAILABLE", message));
      },
    );
    try {
      silence.begin(next);
      for await (const message of call as AsyncIterable<Buffer>) {
        const response = decodeAnswer(decodeConsumeBatchResponse, message);
        const batches = batchesOf(response, known === undefined ? next : offset);
        ({ topicEpoch } = response);
        hasMessages = true;
        if (known !== undefined) {
          const again = batches.shift();
          if (again === undefined) continue;
          const isSame =
            range.decode === true
              ? mayHaveSameSource(readBatchHeader(again), known)
              : isIncompleteBatch(again) || isSameBatch(readBatchHeader(again), known);
          known = undefined;
          if (!isSame) throw wasSetBack(next - 1);
          // Batches without records may have been merged.
          if (batchEndOffset(again) > next) batches.unshift(again);
        }
        const last = batches.at(-1);
        if (last === undefined) continue;
        silence.end();
        silentStreams = moves = 0;
        backoff.reset();
        if (left < Infinity) left -= countRecords(batches, next);
        next = batchEndOffset(last);
        seen.header = readBatchHeader(last);
        yield batches;
        if (next >= range.end || left <= 0) return;
        progressedMs = performance.now();
        silence.begin(next);
      }
      if (next >= askedEnd) {
        hasGaps = true;
        continue;
      }
      if (maxBytes > 0 && hasMessages) {
        // The repeated batch has used up the limit: an erasure can make it larger.
        if (next === nextBefore) seen.header = undefined;
        return;
      }
      hasEnded = true;
      throw new ProglogError("UNAVAILABLE", `${serverOf(call)} ended the stream`);
    } catch (caught) {
      silence.end();
      if (caught === SERVER_NOT_READY) {
        moves = silence.wasLongReady ? 0 : moves + 1;
        continue;
      }
      const error = connection.errorOf(caught, range.signal);
      if (known !== undefined && GONE.includes(error.code)) {
        // The last batch was deleted. The batches after it may still exist.
        seen.header = undefined;
        continue;
      }
      // Without this, occasional restarts over months would use up the attempts. A long-lived
      // stream counts as progress.
      if (range.follow && performance.now() - beganMs > patienceMs) backoff.reset();
      const isOverdue = !range.follow && performance.now() - progressedMs > patienceMs;
      const isLeaderless = error.code === "NOT_LEADER" && isOverdue;
      if (range.follow && (hasEnded || isEndedByProxy(caught, error))) {
        // Proxies end calls that are quiet. That is no failure if there was no record to send.
        const isQuiet = leaderHas(connection, range, next).then((has) => {
          if (has === false) backoff.reset();
          return has === false;
        });
        if (backoff.failed(error) && !(await isQuiet)) throw error;
      } else if (!error.retryable || isLeaderless || backoff.failed(error)) throw error;
      failure = error;
    } finally {
      silence.end();
      release();
    }
    await backoff.wait(failure, range.signal);
  }
}

/**
 * Errors of a server that no longer has the last batch: it was deleted by retention, or is damaged.
 */
const GONE: readonly ErrorCode[] = ["OFFSET_OUT_OF_RANGE", "DATA_LOSS"];

/** Ends a stream that continues on another server. Programs never get it. */
const SERVER_NOT_READY = new Error("the server is not ready");

/** What the statuses of a proxy's time limits become: 502 to 504, a reset stream, a closed connection. */
const OF_PROXIES: readonly ErrorCode[] = ["UNAVAILABLE", "DEADLINE_EXCEEDED", "INTERNAL"];

/** Whether a stream that had begun ended with a status that no server of proglog has sent. */
function isEndedByProxy(caught: unknown, { code, notAppended }: ProglogError): boolean {
  if (caught instanceof ProglogError || notAppended) return false;
  return OF_PROXIES.includes(code) && !hasErrorInfo(caught);
}

/** The records from an offset on. It counts too few if the offset is within a batch with gaps. */
export function countRecords(batches: readonly Uint8Array[], from: number): number {
  let count = 0;
  for (const batch of batches) {
    const { baseOffset, recordCount } = readBatchHeader(batch);
    count += Math.max(0, recordCount - Math.max(0, from - baseOffset));
  }
  return count;
}

function isSameBatch(one: BatchHeader, other: BatchHeader): boolean {
  const { baseOffset, leaderEpoch, crc } = other;
  return one.baseOffset === baseOffset && one.leaderEpoch === leaderEpoch && one.crc === crc;
}

/** Each read cuts decoded batches differently, so their stored batches are compared. */
function mayHaveSameSource(one: BatchHeader, other: BatchHeader): boolean {
  const [crc, otherCrc] = [storedCrcOf(one), storedCrcOf(other)];
  if (crc === undefined || otherCrc === undefined) return true;
  return crc === otherCrc && one.leaderEpoch === other.leaderEpoch;
}

function wasSetBack(offset: number): ProglogError {
  const message = `the log was restored from an older copy: offset ${offset} now has another record than the one read before`;
  return new ProglogError("DATA_LOSS", message, { details: { offset: String(offset) } });
}

/** The batches of one message. Throws unless they continue at `next`. */
function batchesOf(response: ConsumeBatchResponse, next: number): Uint8Array[] {
  const batches = decodeAnswer(splitBatches, response.batches);
  let end = next;
  for (const batch of batches) {
    const { baseOffset } = readBatchHeader(batch);
    if (baseOffset > end || batchEndOffset(batch) <= end) {
      throw new ProglogError("INTERNAL", `the server sent offset ${baseOffset} instead of ${end}`);
    }
    end = batchEndOffset(batch);
  }
  return batches;
}
