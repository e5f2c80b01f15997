/** Writes the active span into records, as W3C Trace Context, so that their handlers continue the trace. */
import { context, isSpanContextValid, ROOT_CONTEXT, trace } from "@opentelemetry/api";
import { limits, recordBytes, type RecordHeader, type RecordInput } from "#base";

const PARENT = "traceparent";
const STATE = "tracestate";

/**
 * Returns the trace headers for the active span, or undefined if there is none. The application's OpenTelemetry
 * propagator is not used, because it would also write baggage into the stored records.
 */
export function activeTraceHeaders(): RecordHeader[] | undefined {
  const active = context.active();
  const span = active === ROOT_CONTEXT ? undefined : trace.getSpanContext(active);
  if (span === undefined || !isSpanContextValid(span)) return undefined;
  const flags = span.traceFlags.toString(16).padStart(2, "0");
  const headers = [
    { key: PARENT, value: Buffer.from(`00-${span.traceId}-${span.spanId}-${flags}`) },
  ];
  const state = span.traceState?.serialize();
  if (state) headers.push({ key: STATE, value: Buffer.from(state) });
  return headers;
}

/**
 * Returns the record with the trace headers added. Returns it unchanged if it already has a `traceparent` header, or if
 * the new headers would exceed the record limits.
 */
export function withTrace(
  record: RecordInput,
  added: readonly RecordHeader[] | undefined,
): RecordInput {
  if (added === undefined) return record;
  const { headers = [] } = record;
  if (headers.some(({ key }) => key.toLowerCase() === PARENT)) return record;
  return withHeadersIfFits(record, [...headers, ...added]);
}

/**
 * Replaces the record's headers unless that would exceed its limits, because tracing must never make an append fail.
 */
export function withHeadersIfFits(
  record: RecordInput,
  headers: readonly RecordHeader[],
): RecordInput {
  const { value, key, timestampMs } = record;
  const changed = { value, key, headers, timestampMs };
  const fits =
    headers.length <= limits.recordHeadersMax && recordBytes(changed) <= limits.recordBytesMax;
  return fits ? changed : record;
}
