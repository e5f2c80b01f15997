/** Routes for operators and clients: the servers, offsets, health and metrics. */
import { asWholeNumber } from "#api/codecs";
import { partitionEnds, ProglogError, topicEpochOf, withFields } from "#base";
import { toJson } from "#api/methods";
import { checkOnlyPartition, offsetsOf, offsetsSince, serversFrom } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { GatewayContext } from "./context.ts";
import { JSON_TYPE, readQuery } from "./exchange.ts";
import type { HttpExchange } from "./exchange.ts";
import { OPENAPI } from "./openapi/document.ts";
import {
  namesAllPartitions,
  namesNoPartition,
  partitionsIn,
  SELECT_PARTITION,
  tailsIn,
  TOPIC_PARAMETERS,
} from "./topics.ts";

export const PROMETHEUS_TYPE = "text/plain; version=0.0.4; charset=utf-8";
const NOT_CACHED = { "cache-control": "no-store" };

export function getServers({ topics, external }: GatewayContext, exchange: HttpExchange): void {
  readQuery(exchange.search, []);
  const { localPort } = exchange.request.socket;
  const servers = serversFrom(localPort, topics.servers(), external);
  exchange.respond(200, JSON_TYPE, `${toJson("GetServersResponse", servers)}\n`);
}

export async function getOffsets(context: GatewayContext, exchange: HttpExchange): Promise<void> {
  const query = readQuery(exchange.search, ["timestamp_ms", ...TOPIC_PARAMETERS]);
  const timestamp = query.get("timestamp_ms");
  const jsonOf = async (log: PartitionReader): Promise<object> => {
    const visibleEnd = (): number | undefined => partitionEnds(log).visibleEnd;
    if (timestamp === undefined) {
      return withFields(offsetsOf(log), {
        visible_end: visibleEnd(),
        last_erasure: log.lastErasure,
      });
    }
    const timestampMs = asWholeNumber(timestamp, "timestamp_ms");
    const { lowest, next, stable, atTimestamp } = await offsetsSince(
      log,
      timestampMs,
      exchange.sender,
      exchange.signal,
    );
    return { lowest, next, stable, visible_end: visibleEnd(), at_timestamp: atTimestamp ?? null };
  };
  if (!namesAllPartitions(query)) {
    const { log } = await tailsIn(context, query, exchange);
    if (namesNoPartition(query)) {
      checkOnlyPartition(
        context.topics,
        log,
        `${SELECT_PARTITION}, or list all with partition=all`,
      );
    }
    exchange.json(200, withFields(await jsonOf(log), { topic_epoch: topicEpochOf(log.topicId) }));
    return;
  }
  const logs = await partitionsIn(context, query, exchange);
  const partitions: object[] = [];
  for (const log of logs) partitions.push({ partition: log.partition, ...(await jsonOf(log)) });
  const { topicId } = logs[0] as PartitionReader;
  exchange.json(200, { partitions, topic_epoch: topicEpochOf(topicId) });
}

/** Succeeds whenever the process is responsive. */
export function getHealth(_context: GatewayContext, exchange: HttpExchange): void {
  exchange.json(200, { status: "ok" }, NOT_CACHED);
}

export function getReadiness({ readiness }: GatewayContext, exchange: HttpExchange): void {
  const result = readiness();
  if (!result.ready) throw new ProglogError("UNAVAILABLE", result.reason);
  exchange.json(200, { status: "ready" }, NOT_CACHED);
}

export async function getMetrics(
  { metrics }: GatewayContext,
  exchange: HttpExchange,
): Promise<void> {
  if (metrics === undefined) {
    throw new ProglogError("UNKNOWN_METHOD", "this server does not collect metrics");
  }
  exchange.respond(200, PROMETHEUS_TYPE, await metrics(), NOT_CACHED);
}

export function getOpenApi(_context: GatewayContext, exchange: HttpExchange): void {
  exchange.json(200, OPENAPI);
}
