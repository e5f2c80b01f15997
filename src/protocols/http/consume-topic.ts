/** `GET /v1/records` without a partition number: all partitions of a topic in one response. */
import { asWholeNumber, quote } from "#api/codecs";
import { invalid, offsetOutOfRange, withFields } from "#base";
import { endOfRead, inPartition, isBehind } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { readFlag } from "./exchange.ts";
import type { HttpExchange, Query } from "./exchange.ts";
import { setHeldBackHeader } from "./held-back.ts";
import * as baseLimits from "../../base/limits.ts";
import { offsetAt, readPosition, startIn } from "./position.ts";
import type { Position } from "./position.ts";
import type { StreamKind } from "./record-formats.ts";
import { checkEventIdCapacity, LAST_OF_ALL, HttpRecordStream, STREAM_TYPES } from "./stream.ts";
import { freshnessOf, partitionsIn } from "./topics.ts";

/** The parameters shared with single-partition reads. */
export interface TopicRead {
  readonly query: Query;
  readonly kind: StreamKind;
  readonly follow: boolean;
  /** 0: no limit. */
  readonly limit: number;
  readonly lastEventId: string | string[] | undefined;
}

/** The same position in each partition, or an offset for each. */
type Start = Position | readonly number[];

/**
 * Streams all partitions of a topic in one response.
 *
 * The `offset` and `min_offset` parameters and the event ids are dot-separated lists with one offset per partition,
 * such as `5.0.12`. A list may omit the last partitions, because the topic may have grown since the client built the
 * list. Partitions without a start offset are read from the beginning.
 */
export async function consumeTopic(
  context: GatewayContext,
  exchange: HttpExchange,
  { query, kind, follow, limit, lastEventId }: TopicRead,
): Promise<void> {
  const hasIds = (readFlag(query, "event_ids") ?? true) && kind === "sse";
  const start = readStart(query);
  const resumeAt = lastEventId ? readOffsets(String(lastEventId), "Last-Event-ID") : undefined;
  const minOffsets = readMinOffsets(query);
  const lists = [start, resumeAt, minOffsets];
  const countMin = Math.max(1, ...lists.map((list) => (isOffsets(list) ? list.length : 0)));
  const partitions = await partitionsIn(context, query, exchange, countMin, follow);
  if (hasIds) checkEventIdCapacity(partitions.length);
  const topic = freshnessOf(query, follow);
  for (const log of partitions) {
    const minOffset = minOffsets[log.partition];
    if (minOffset === undefined || !isBehind(log, withFields(topic, { minOffset }))) continue;
    await context.tails.of(log).waitFor(minOffset, exchange.signal, exchange.sender);
  }
  const endOf = (log: PartitionReader): number =>
    endOfRead(log, withFields(topic, { minOffset: minOffsets[log.partition] }));
  const offsets = await offsetsAt(partitions, resumeAt ?? start, endOf, exchange);
  let maxRecords = limit;
  // When a client resumes, the records that it has already received count toward `limit`. With `from=end` they cannot
  // be counted, because the offset at which the first request started is unknown.
  if (limit > 0 && resumeAt !== undefined && start !== "end") {
    const first = await offsetsAt(partitions, start, endOf, exchange);
    for (const [at, offset] of offsets.entries()) {
      maxRecords -= Math.max(0, offset - (first[at] as number));
    }
    if (maxRecords <= 0) {
      exchange.empty(204);
      return;
    }
  }
  const ahead = (log: PartitionReader): number => endOf(log) - (offsets[log.partition] as number);
  const hasRecords = (): boolean => partitions.some((log) => ahead(log) > 0);
  const isBeyond = (log: PartitionReader): boolean =>
    (offsets[log.partition] as number) > log.highWatermark;
  // A lagging follower must not reject an offset that the leader has already committed.
  if (!follow && topic.linearizable === false && partitions.some(isBeyond)) {
    await context.topics.readBarrier(exchange.signal);
  }
  for (const log of partitions) {
    const offset = offsets[log.partition] as number;
    if (offset >= log.lowestOffset && (follow || offset <= log.highWatermark)) continue;
    throw inPartition(offsetOutOfRange(offset, log), log.partition);
  }
  if (exchange.response.destroyed) return;
  exchange.throwIfRevoked();
  if (!follow && start !== "end") {
    const ranges = partitions.map((log, at) => ({
      log,
      from: offsets[at] as number,
      to: endOf(log),
    }));
    setHeldBackHeader(context, exchange, ranges, maxRecords);
  }

  const isHead = exchange.request.method === "HEAD";
  if (isHead || (!follow && !hasRecords())) {
    exchange.startStream(STREAM_TYPES[kind]);
    if (kind === "sse" && !isHead) exchange.response.end(`id: ${LAST_OF_ALL}\n\n`);
    else exchange.response.end();
    return;
  }
  const endOffsets = follow ? undefined : partitions.map(endOf);
  const { sender } = exchange;
  const read = { sender, partitions, offsets, endOffsets, maxRecords };
  sendStream(context, exchange, kind, (stream) => {
    stream.followTopic(context.tails, read, hasIds);
    if (hasIds && resumeAt === undefined && start === "end") stream.tellPosition(offsets.join("."));
    stream.endsWith(LAST_OF_ALL);
  });
}

/**
 * Creates a streaming response and calls `begin` to start it. `begin` may throw to reject the request. The stream is
 * then registered in `context.streams`, so that the gateway can end it at shutdown.
 */
export function sendStream(
  context: GatewayContext,
  exchange: HttpExchange,
  kind: StreamKind,
  begin: (stream: HttpRecordStream) => void,
): void {
  const stream = new HttpRecordStream(exchange, kind, context.limits, (closed) => {
    context.streams.delete(closed);
  });
  begin(stream);
  context.streams.add(stream);
  exchange.follows(stream);
  if (isEventSource(exchange)) stream.sendHeaders();
}

/**
 * Whether the request comes from an `EventSource`. Per the HTML standard, such a request accepts only server-sent
 * events and bypasses caches.
 *
 * The server sends these clients status 200 immediately, and reports errors inside the stream. After an HTTP error
 * status, an `EventSource` would never reconnect, and the web page could not read the error.
 */
function isEventSource({ request: { headers } }: HttpExchange): boolean {
  if (headers.accept !== STREAM_TYPES.sse) return false;
  return headers["cache-control"] === "no-cache" || "last-event-id" in headers;
}

function isOffsets(start: Start | undefined): start is readonly number[] {
  return Array.isArray(start);
}

function readStart(query: Query): Start {
  const { name, text } = startIn(query);
  const isList = name === "offset" || /^[\d.]+$/.test(text);
  return isList ? readOffsets(text, name) : readPosition(text, name);
}

/** −1 means that the client requires no minimum offset in that partition. */
function readMinOffsets(query: Query): readonly number[] {
  const text = query.get("min_offset");
  if (text === undefined) return [];
  return split(text, "min_offset").map((part) =>
    part === "-1" ? -1 : asWholeNumber(part, "min_offset"),
  );
}

function readOffsets(text: string, name: string): readonly number[] {
  return split(text, name).map((part) => asWholeNumber(part, name));
}

function split(text: string, name: string): string[] {
  const parts = text.split(".");
  if (
    parts.length <= baseLimits.topicPartitionsMax &&
    parts.every((part) => /^-?\d+$/.test(part))
  ) {
    return parts;
  }
  throw invalid(
    `when reading a whole topic, "${name}" must list one offset per partition, separated by dots as in 7.0.12, not ${quote(text)}`,
  );
}

/**
 * Returns the start offset of each partition. Finding an offset can require a read from the log, so the partitions are
 * handled one at a time to limit memory use.
 */
async function offsetsAt(
  partitions: readonly PartitionReader[],
  start: Start,
  endOf: (log: PartitionReader) => number,
  exchange: HttpExchange,
): Promise<number[]> {
  if (isOffsets(start)) return partitions.map((log) => start[log.partition] ?? log.lowestOffset);
  const offsets: number[] = [];
  for (const log of partitions) offsets.push(await offsetAt(log, start, endOf(log), exchange));
  return offsets;
}
