import { asWholeNumber, describe } from "#api/codecs";
import { invalid, parseMoment } from "#base";
import { offsetsSince } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { HttpExchange, Query } from "./exchange.ts";

export type Position = "start" | "end" | number | Date;

/** Matches a date without a time, or a timestamp that ends with a time zone. Times without a zone are not accepted. */
const DATE_OR_ZONE = /^\d{4}-\d\d-\d\d$|(?:Z|UTC|[+-]\d\d(?::?\d\d)?)$/;

/**
 * Reads a position in a partition, in the CLI's syntax: `start`, `end`, an offset or a time. `name` is the field or the
 * parameter.
 */
export function readPosition(value: unknown, name: string): Position {
  if (value === "start" || value === "end") return value;
  if (typeof value === "number") return asWholeNumber(value, name);
  const text = typeof value === "string" ? value : "";
  if (/^\d+$/.test(text)) return asWholeNumber(text, name);
  const timestampMs = DATE_OR_ZONE.test(text) ? parseMoment(text) : undefined;
  if (timestampMs !== undefined) return new Date(timestampMs);
  throw invalid(
    `"${name}" must be start, end, an offset or a time such as 2026-01-31T12:00:00Z, not ${describe(value)}`,
  );
}

/** Returns the name and value of the query parameter that sets a read's start position. The default is `from=start`. */
export function startIn(query: Query): { readonly name: "offset" | "from"; readonly text: string } {
  const offset = query.get("offset");
  if (offset === undefined) return { name: "from", text: query.get("from") ?? "start" };
  if (query.has("from")) {
    throw invalid('"offset" and "from" cannot be combined: remove one of them');
  }
  return { name: "offset", text: offset };
}

/** Converts a position to an offset. The caller passes the offset to use for the position "end" as `end`. */
export async function offsetAt(
  log: PartitionReader,
  position: Position,
  end: number,
  caller: Pick<HttpExchange, "sender" | "signal">,
): Promise<number> {
  if (position === "start") return log.lowestOffset;
  if (position === "end") return end;
  if (typeof position === "number") return position;
  const { atTimestamp, next } = await offsetsSince(
    log,
    position.getTime(),
    caller.sender,
    caller.signal,
  );
  return atTimestamp ?? next;
}
