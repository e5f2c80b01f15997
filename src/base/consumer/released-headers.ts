/** The headers that the leader adds to a pending record when it releases it. Applications read them, so they must not change. */
import type { RecordInput } from "../field-types.ts";
import { getUtf8 } from "../utf8.ts";

/** For a delayed job with an id: when it was added, in milliseconds since 1970. */
export const ADDED_AT_HEADER = "proglog-added-at";
/** For an occurrence: `<planned time> <overlap> <id of the schedule>`. One header is all that the limit leaves room for. */
export const SCHEDULE_HEADER = "proglog-schedule";

const OCCURRENCE = /^(\d{1,15}) (allow|skip|wait) (.+)$/su;
const encoder = new TextEncoder();

export interface Occurrence {
  readonly id: string;
  readonly atMs: number;
  readonly overlap: string;
}

export function withOccurrence(
  record: RecordInput,
  { id, atMs, overlap }: Occurrence,
): RecordInput {
  return withHeader(record, SCHEDULE_HEADER, `${atMs} ${overlap} ${id}`);
}

/** Returns undefined for an invalid header, which any producer can write. */
export function occurrenceOf(header: Uint8Array | null | undefined): Occurrence | undefined {
  const match = header && OCCURRENCE.exec(getUtf8(header, 0, header.length));
  if (!match) return undefined;
  return { id: match[3] as string, atMs: Number(match[1]), overlap: match[2] as string };
}

export function withAddedAt(record: RecordInput, addedMs: number): RecordInput {
  return withHeader(record, ADDED_AT_HEADER, String(addedMs));
}

function withHeader(record: RecordInput, name: string, text: string): RecordInput {
  const { key, value, timestampMs, headers = [] } = record;
  const others = headers.filter((header) => header.key !== name);
  const added = { key: name, value: encoder.encode(text) };
  return { key, value, timestampMs, headers: [...others, added] };
}
