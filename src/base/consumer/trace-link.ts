/**
 * When the leader appends a delayed record that is due, it adds the header `proglog-trace-link`. The consumer then
 * starts a new trace that links to the producer's trace, instead of continuing it. Adding the header on the leader
 * makes this work for all clients, and for schedules that are already stored.
 *
 * The header's value is a copy of `traceparent`, and it takes effect only if the two match. So if a handler copies the
 * header into an output record, which has a different `traceparent`, it is ignored.
 */
import type { RecordInput } from "../field-types.ts";
import type { RecordHeader } from "../records/batch.ts";

const LINK = "proglog-trace-link";
/**
 * The length of the fields common to all W3C Trace Context versions. Only this prefix is copied, so that a long header
 * cannot double a record's size.
 */
const PARENT_BYTES = 55;

/** Returns the record with a `proglog-trace-link` header. A record without a `traceparent` is returned unchanged. */
export function withTraceLink(record: RecordInput): RecordInput {
  const { key, value, timestampMs, headers = [] } = record;
  const parent = parentIn(headers);
  if (parent === undefined) return record;
  const others = headers.filter((header) => header.key !== LINK);
  return { key, value, timestampMs, headers: [...others, { key: LINK, value: parent }] };
}

export function hasTraceLink(headers: readonly RecordHeader[]): boolean {
  const link = headers.findLast(({ key }) => key === LINK)?.value;
  if (!link) return false;
  const parent = parentIn(headers);
  return parent?.length === link.length && parent.every((byte, at) => byte === link[at]);
}

function parentIn(headers: readonly RecordHeader[]): Uint8Array | undefined {
  return headers.findLast(({ key }) => key === "traceparent")?.value?.subarray(0, PARENT_BYTES);
}
