/**
 * Marks a released record, so that its handler starts a new trace with a link. The leader adds the mark, which
 * covers all clients and the schedules that are already stored.
 *
 * The mark repeats `traceparent`. If a handler copies it into an output, it does not match that output's trace.
 */
import type { RecordInput } from "../field-types.ts";
import type { RecordHeader } from "../records/batch.ts";

const LINK = "proglog-trace-link";
/**
 * The length of the fields common to all W3C Trace Context versions. Only this prefix is copied, so that a long header
 * cannot double a record's size.
 */
const PARENT_BYTES = 55;

/** A record without a trace stays unchanged. */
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
