import { asWholeNumber } from "#api/codecs";
import { invalid, offsetOutOfRange, ProglogError, withFields } from "#base";
import { checkOnlyPartition, endOfRead, isBehind } from "#server/service";
import type { PartitionReader, PartitionTails } from "#server/service";
import { consumeTopic, sendStream } from "./consume-topic.ts";
import type { GatewayContext } from "./context.ts";
import { readFlag, readQuery } from "./exchange.ts";
import type { HttpExchange, Query } from "./exchange.ts";
import { setHeldBackHeader } from "./held-back.ts";
import { offsetAt, readPosition, startIn } from "./position.ts";
import { LAST_OF_ALL, STREAM_TYPES } from "./stream.ts";
import type { StreamKind } from "./record-formats.ts";
import {
  freshnessOf,
  namesAllPartitions,
  namesNoPartition,
  SELECT_PARTITION,
  tailsIn,
  TOPIC_PARAMETERS,
} from "./topics.ts";

const PARAMETERS = [
  "offset",
  "from",
  "limit",
  "follow",
  "min_offset",
  "event_ids",
  "decode",
  ...TOPIC_PARAMETERS,
];

/**
 * `GET /v1/records?offset=&from=&limit=&follow=&min_offset=`: streams records as NDJSON, or as server-sent events if
 * the client accepts them.
 *
 * By default, an NDJSON response ends at the last committed record. An event stream stays open for new records instead,
 * because an `EventSource` would reconnect if it ended. If `min_offset` is given, the server waits until it has the
 * record at that offset before it starts reading.
 */
export async function consumeRecords(
  context: GatewayContext,
  exchange: HttpExchange,
): Promise<void> {
  const { headers, method } = exchange.request;
  const kind: StreamKind = headers.accept?.includes(STREAM_TYPES.sse) === true ? "sse" : "ndjson";
  const query = readQuery(exchange.search, PARAMETERS);
  const follow = readFlag(query, "follow") ?? kind === "sse";
  const limit = readLimit(query);
  const lastEventId = kind === "sse" ? headers["last-event-id"] : undefined;
  if (lastEventId === LAST_OF_ALL) {
    exchange.empty(204);
    return;
  }
  if (namesAllPartitions(query)) {
    await consumeTopic(context, exchange, { query, kind, follow, limit, lastEventId });
    return;
  }
  const isImplied = namesNoPartition(query);
  if (!isImplied && query.has("event_ids")) {
    throw invalid('"event_ids" cannot be combined with a partition number');
  }
  const tails = await tailsIn(context, query, exchange, follow);
  const { log } = tails;
  const hasOffset = ["offset", "from", "min_offset"].some((name) =>
    /^\d+$/.test(query.get(name) ?? ""),
  );
  const hasSeveral = (): boolean => (context.topics.withId(log.topicId)?.partitionCount ?? 1) > 1;
  if (isImplied && hasSeveral()) {
    if (hasOffset) checkOnlyPartition(context.topics, log, SELECT_PARTITION);
    // An id without dots is from the time when the topic had one partition. It is not the next offset, but the last.
    const isOlder = /^-?\d+$/.test(String(lastEventId));
    const id = isOlder ? String(readLastEventId(lastEventId)) : lastEventId;
    await consumeTopic(context, exchange, { query, kind, follow, limit, lastEventId: id });
    return;
  }
  const checkNotGrown = (): void => {
    if (!hasSeveral()) return;
    // An `EventSource` reconnects after a retryable error, and then gets all partitions.
    if (kind === "sse" && !hasOffset) {
      throw new ProglogError("UNAVAILABLE", "the topic has new partitions");
    }
    const fix = `${SELECT_PARTITION}, or continue in all with partition=all and the next offset`;
    checkOnlyPartition(context.topics, log, fix);
  };
  const resumeAt = readLastEventId(lastEventId);
  const minOffset = readMinOffset(query);
  const freshness = withFields(freshnessOf(query, follow), { minOffset });
  if (minOffset !== undefined && isBehind(log, freshness)) {
    await exchange.unlessRevoked(tails.waitFor(minOffset, exchange.signal, exchange.sender));
  }
  // When a client resumes, the records that it has already received count toward `limit`. With `from=end` they cannot
  // be counted, because the offset at which the first request started is unknown.
  const isFromEnd = query.get("from") === "end";
  const needsStart = resumeAt === undefined || (limit > 0 && !isFromEnd);
  const start = needsStart ? await readStart(log, query, endOfRead(log, freshness), exchange) : 0;
  const offset = resumeAt ?? start;
  const left = needsStart && limit > 0 ? Math.min(limit, start + limit - offset) : limit;
  if (limit > 0 && left <= 0) {
    // The client has already received `limit` records. Status 204 stops an `EventSource` from reconnecting again.
    exchange.empty(204);
    return;
  }
  if (!follow) await checkNotBeyondEnd(tails, offset, freshness.linearizable === false, exchange);
  const endOffset = follow ? Infinity : endOfRead(log, freshness);
  if (offset < log.lowestOffset) throw offsetOutOfRange(offset, log);
  if (exchange.response.destroyed) return;
  exchange.throwIfRevoked();
  if (!follow && !isFromEnd) {
    setHeldBackHeader(context, exchange, [{ log, from: offset, to: endOffset }], left);
  }

  if (method === "HEAD" || offset >= endOffset) {
    exchange.startStream(STREAM_TYPES[kind]);
    exchange.response.end();
    return;
  }
  sendStream(context, exchange, kind, (stream) => {
    const check = isImplied && follow ? checkNotGrown : undefined;
    stream.follow(tails, { sender: exchange.sender, offset, maxRecords: left, endOffset, check });
    if (resumeAt === undefined && isFromEnd) stream.tellPosition(String(offset - 1));
    if (isFromEnd && (follow || (left > 0 && left <= endOffset - offset))) {
      stream.endsWith(LAST_OF_ALL);
    }
  });
}

function readMinOffset(query: Query): number | undefined {
  const text = query.get("min_offset");
  return text === undefined ? undefined : asWholeNumber(text, "min_offset");
}

/** Parses the `limit` parameter. Returns 0, meaning unlimited, if the parameter is absent. */
function readLimit(query: Query): number {
  const text = query.get("limit");
  if (text === undefined) return 0;
  const limit = asWholeNumber(text, "limit");
  if (limit === 0) throw invalid('"limit" must be at least 1');
  return limit;
}

/**
 * The offset after the last event that the client received. The id -1 means before the first
 * record.
 */
function readLastEventId(header: string | string[] | undefined): number | undefined {
  if (header === undefined || header === "") return undefined;
  if (header === "-1") return 0;
  return asWholeNumber(header, "Last-Event-ID", Number.MAX_SAFE_INTEGER - 1) + 1;
}

async function readStart(
  log: PartitionReader,
  query: Query,
  end: number,
  exchange: HttpExchange,
): Promise<number> {
  const { name, text } = startIn(query);
  if (name === "offset") return asWholeNumber(text, name);
  return offsetAt(log, readPosition(text, name), end, exchange);
}

/**
 * Throws if `offset` is above the high watermark. A stale read first waits for a read barrier in that case, so that a
 * lagging follower does not reject an offset that the leader has already committed.
 */
async function checkNotBeyondEnd(
  { log, all }: PartitionTails,
  offset: number,
  isStale: boolean,
  exchange: HttpExchange,
): Promise<void> {
  if (isStale && offset > log.highWatermark) await all.topics.readBarrier(exchange.signal);
  if (offset > log.highWatermark) throw offsetOutOfRange(offset, log);
}
