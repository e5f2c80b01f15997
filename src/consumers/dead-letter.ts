/** A dead letter is a copy of a record in the topic of its group, with its origin in headers. */
import { recordBytes } from "../base/index.ts";
import type { LeasedRecord, RecordHeader, RecordInput } from "../base/index.ts";
import { DEAD_LETTERS, hashBytes } from "../dispatch/index.ts";
import type { Found, Group, Lane } from "../dispatch/index.ts";
import * as limits from "./limits.ts";

const HEADER = {
  topic: "proglog-topic",
  topicEpoch: "proglog-topic-epoch",
  partition: "proglog-partition",
  offset: "proglog-offset",
  group: "proglog-group",
  attempts: "proglog-attempts",
  error: "proglog-error",
  /** Why the letter lacks the value and the headers of the record. */
  omitted: "proglog-omitted",
} as const;
const OWN_HEADERS: ReadonlySet<string> = new Set(Object.values(HEADER));
const ORIGIN_HEADERS: ReadonlySet<string> = new Set([
  HEADER.topic,
  HEADER.topicEpoch,
  HEADER.partition,
  HEADER.offset,
]);
const TOO_LARGE = "the record and its origin are too large for one record";

const encoder = new TextEncoder();
const decoder = new TextDecoder();

/** `<topic>.<group>.dead`. If that is too long, the end of the topic's name is replaced by its hash. */
export function deadTopicOf({ topic, name }: Pick<Group, "topic" | "name">): string {
  const suffix = `.${name}.dead`;
  if (topic.length + suffix.length <= limits.topicNameCharsMax) return topic + suffix;
  const hash = `-${hashBytes(encoder.encode(topic), 0, topic.length).toString(36)}`;
  return topic.slice(0, limits.topicNameCharsMax - suffix.length - hash.length) + hash + suffix;
}

/** The letter for the front of a lane. A record that fails after a redrive keeps its first origin. */
export function deadLetterOf(lane: Lane, found: Exclude<Found, { kind: "gone" }>): RecordInput {
  const { group, partition } = lane.source;
  const record = found.kind === "unreadable" ? undefined : found.record;
  const { key = null, value = null, headers = [] } = record ?? {};
  const timestampMs = Math.max(0, record?.timestampMs ?? 0);
  const isLetter = partition === DEAD_LETTERS;
  const earlier = isLetter ? headers.filter(({ key }) => ORIGIN_HEADERS.has(key)) : [];
  const origin = [
    header(HEADER.topic, isLetter ? deadTopicOf(group) : group.topic),
    header(HEADER.topicEpoch, isLetter ? lane.source.redriveTopicId : group.topicId),
    header(HEADER.partition, isLetter ? 0 : partition),
    header(HEADER.offset, lane.from),
  ];
  const own = [
    ...(isOrigin(earlier) ? earlier : origin),
    header(HEADER.group, group.name),
    header(HEADER.attempts, lane.failures + lane.expiries),
    header(HEADER.error, lane.error),
  ];
  if (found.kind === "record") {
    const all = [...headers.filter(({ key }) => !OWN_HEADERS.has(key)), ...own];
    const whole = { key, value, headers: all, timestampMs };
    if (all.length <= limits.recordHeadersMax && recordBytes(whole) <= limits.recordBytesMax) {
      return whole;
    }
  }
  own.push(header(HEADER.omitted, whyOmitted(found).slice(0, limits.errorTextCharsMax)));
  const isKeyKept = key !== null && key.length <= limits.unfitKeyBytesMax;
  return { key: isKeyKept ? key : null, value: null, headers: own, timestampMs };
}

/** Where the record of a letter without content is; undefined for a whole letter. */
export function originOfOmitted({
  headers,
  value,
}: LeasedRecord): { topicId: number; partition: number; offset: number } | undefined {
  if (value !== null || !headers.some(({ key }) => key === HEADER.omitted)) return undefined;
  const numberIn = (name: string): number => {
    const bytes = headers.find(({ key }) => key === name)?.value ?? undefined;
    const text = decoder.decode(bytes);
    return /^\d{1,15}$/.test(text) ? Number(text) : -1;
  };
  return {
    topicId: numberIn(HEADER.topicEpoch),
    partition: numberIn(HEADER.partition),
    offset: numberIn(HEADER.offset),
  };
}

/** A letter without content, with the content of its record again. */
export function completed(letter: LeasedRecord, record: LeasedRecord): LeasedRecord {
  const { offset, term, timestampMs } = letter;
  const headers = [
    ...record.headers.filter(({ key }) => !OWN_HEADERS.has(key)),
    ...letter.headers.filter(({ key }) => key !== HEADER.omitted),
  ];
  return { offset, term, timestampMs, key: record.key, value: record.value, headers };
}

/** Clients can append to the topic too, so a letter may have any headers. */
function isOrigin(headers: readonly RecordHeader[]): boolean {
  const isShort = ({ value }: RecordHeader): boolean =>
    value !== null && value.length <= limits.topicNameCharsMax;
  return headers.length === ORIGIN_HEADERS.size && headers.every(isShort);
}

function whyOmitted(found: Exclude<Found, { kind: "gone" }>): string {
  if (found.kind === "record") return TOO_LARGE;
  return found.kind === "unfit" ? found.reason : found.error.message;
}

function header(key: string, value: string | number): RecordHeader {
  return { key, value: encoder.encode(String(value)) };
}
