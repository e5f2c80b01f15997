/** Entries as `docs/internals/format.md` describes them, parsed without the code of the log. */
import { decodeBatch, readBatchHeader } from "../../src/base/index.ts";
import type { DecodedRecord, Entry } from "../../src/base/index.ts";
import type { TopicFacts } from "../checkers/index.ts";
import { partsOf } from "../replica/content.ts";
import { topicFactsOf } from "../replica/topic-facts.ts";

const TYPES = { default: 0, logStart: 3, records: 6, transaction: 9, compaction: 10 } as const;
const KINDS = ["begin", "switch", "cancel"] as const;
const TRANSACTIONAL = 0x10;
const CONTROL = 0x20;

export interface RecordFacts {
  readonly offset: number;
  readonly key: string | null;
  readonly value: string | null;
  /** Everything that a copy must keep. */
  readonly content: string;
}

/** Consecutive offsets, of which some have a record. */
export interface Span {
  readonly from: number;
  readonly to: number;
  readonly records: readonly RecordFacts[];
}

export interface PartFacts extends Span {
  readonly topicId: number;
  readonly partition: number;
  /** Undefined outside of transactions. */
  readonly producerId: number | undefined;
  readonly marker: "commit" | "abort" | undefined;
}

export interface RoundFacts {
  readonly kind: (typeof KINDS)[number];
  readonly topicId: number;
  readonly partition: number;
  readonly copyId: number;
  readonly offset: number;
  readonly appendedAt: number;
}

export type EntryFacts =
  | Exclude<TopicFacts, { readonly kind: "append" }>
  | RoundFacts
  | { readonly kind: "append"; readonly parts: readonly PartFacts[]; readonly appendedAt: number };

/** Undefined if the entry does not concern topics. */
export function factsOf({ type, payload, appendedAt }: Entry): EntryFacts | undefined {
  if (type === TYPES.records || type === TYPES.transaction) {
    return { kind: "append", parts: partsOf(type, payload).map(partFactsOf), appendedAt };
  }
  const ofDefault = { topicId: 0, partition: 0 };
  if (type === TYPES.default) {
    return { kind: "append", parts: [partFactsOf({ ...ofDefault, batch: payload })], appendedAt };
  }
  if (type === TYPES.logStart) {
    const offset = Number(Buffer.from(payload).readBigUInt64LE(8));
    return { kind: "remove", removals: [{ ...ofDefault, offset }] };
  }
  if (type !== TYPES.compaction) return topicFactsOf(type, payload) as EntryFacts | undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const u64 = (at: number): number => Number(view.getBigUint64(at, true));
  const kind = KINDS[view.getUint8(0)] as RoundFacts["kind"];
  const partition = view.getUint32(4, true);
  return { kind, topicId: u64(8), partition, copyId: u64(16), offset: u64(24), appendedAt };
}

function partFactsOf({
  topicId,
  partition,
  batch,
}: Omit<ReturnType<typeof partsOf>[number], "formerBytes">): PartFacts {
  const { attributes, producerId } = readBatchHeader(batch);
  const span = spanOf(batch);
  // The key of a marker is its version and its type, each an int16.
  const result = span.records[0]?.key?.charCodeAt(3) === 1 ? "commit" : "abort";
  return {
    topicId,
    partition,
    producerId: (attributes & TRANSACTIONAL) === 0 ? undefined : producerId,
    marker: (attributes & CONTROL) === 0 ? undefined : result,
    ...span,
  };
}

export function spanOf(batch: Uint8Array): Span {
  const { baseOffset: from, lastOffsetDelta } = readBatchHeader(batch);
  return { from, to: from + lastOffsetDelta + 1, records: decodeBatch(batch).map(recordFactsOf) };
}

export function recordFactsOf(record: DecodedRecord): RecordFacts {
  const key = textOf(record.key);
  const value = textOf(record.value);
  const headers = record.headers.map((header) => `${header.key}:${textOf(header.value)}`);
  const content = JSON.stringify([key, value, record.timestampMs, ...headers]);
  return { offset: record.offset, key, value, content };
}

function textOf(bytes: Uint8Array | null): string | null {
  return bytes && Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString("latin1");
}
