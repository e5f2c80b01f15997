import { heldRange, partitionEnds, withFields } from "#base";
import type { PartitionReader } from "#server/service";
import type { GatewayContext } from "./context.ts";
import type { HttpExchange } from "./exchange.ts";
import * as baseLimits from "../../base/limits.ts";
import { HELD_BACK_HEADER } from "./origin.ts";

/** The offset range of one partition that a response covers, unless the record limit ends it earlier. */
export interface ResponseRange {
  readonly log: PartitionReader;
  readonly from: number;
  readonly to: number;
}

/**
 * Sets `HELD_BACK_HEADER` to tell the client that more committed records exist, but cannot be read until an open
 * transaction ends. The header is omitted if the response already contains `limit` records (0 means no limit).
 */
export function setHeldBackHeader(
  { topics }: GatewayContext,
  exchange: HttpExchange,
  ranges: readonly ResponseRange[],
  limit: number,
): void {
  const held = ranges.flatMap(({ log, from, to }) =>
    heldRange(log.partition, partitionEnds(log), Math.max(from, to)),
  );
  if (held.length === 0) return;
  const count = ranges.reduce(
    (sum, { log, from, to }) => sum + topics.countRecords(log, from, to),
    0,
  );
  if (limit > 0 && count >= limit) return;
  const text = held
    .slice(0, baseLimits.heldRangesMax)
    .map(({ partition, from, to }) => `${partition}:${from}-${to}`)
    .join();
  exchange.headers = withFields(exchange.headers, { [HELD_BACK_HEADER]: text });
}
