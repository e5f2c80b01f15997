/** Entries as `docs/internals/format.md` describes them, parsed without the code of the log. */
import { decodeBatch, readBatchHeader } from "../../src/base/index.ts";
import type { TopicFacts } from "../checkers/index.ts";
import { partsOf } from "../replica/content.ts";
import { topicFactsOf } from "../replica/topic-facts.ts";

const TYPES = { records: 6, transaction: 9 } as const;
const KINDS = ["init", "add", "offsets", "end"] as const;
const TRANSACTIONAL = 0x10;
const CONTROL = 0x20;
const LABELS = /<(\d+)@(\d+)>/g;

/** The next input of a worker. */
export interface Position {
  readonly worker: number;
  readonly next: number;
}

export interface BatchFacts {
  readonly from: number;
  readonly to: number;
  /** Of the records that it has, by their offsets. None for a marker. */
  readonly values: ReadonlyMap<number, string | null>;
  /** Undefined outside of transactions. */
  readonly producerId: number | undefined;
  readonly marker: "commit" | "abort" | undefined;
}

export interface PartFacts extends BatchFacts {
  readonly topicId: number;
  readonly partition: number;
  /** The offsets of workers in records without a key. Keys belong to copies of the groups' table. */
  readonly positions: readonly Position[];
}

export type EntryFacts =
  | Exclude<TopicFacts, { readonly kind: "append" }>
  | { readonly kind: "append"; readonly parts: readonly PartFacts[] }
  | {
      readonly kind: (typeof KINDS)[number];
      readonly producerId: number;
      readonly parts: readonly PartFacts[];
      /** In the head. */
      readonly positions: readonly Position[];
    };

/** The metadata of a committed offset, by which it is found in the bytes of an entry. */
export function labelOf({ worker, next }: Position): string {
  return `<${worker}@${next}>`;
}

/** Undefined if the entry does not concern topics. */
export function factsOf(type: number, payload: Uint8Array): EntryFacts | undefined {
  const parts = partsOf(type, payload).map(({ topicId, partition, batch }): PartFacts => {
    const positions = decodeBatch(batch).flatMap(({ key, value }) =>
      key === null && value !== null ? positionsIn(value) : [],
    );
    return { topicId, partition, positions, ...batchFactsOf(batch) };
  });
  if (type === TYPES.records) return { kind: "append", parts };
  if (type !== TYPES.transaction) return topicFactsOf(type, payload) as EntryFacts | undefined;
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const kind = KINDS[view.getUint8(4)] as (typeof KINDS)[number];
  const producerId = Number(view.getBigUint64(8, true));
  return { kind, producerId, parts, positions: kind === "offsets" ? positionsIn(payload) : [] };
}

export function batchFactsOf(batch: Uint8Array): BatchFacts {
  const { baseOffset: from, lastOffsetDelta, attributes, producerId } = readBatchHeader(batch);
  const records = decodeBatch(batch);
  const isMarker = (attributes & CONTROL) !== 0;
  // The key of a marker is its version and its type, each an int16.
  const result = records[0]?.key?.[3] === 1 ? "commit" : "abort";
  return {
    from,
    to: from + lastOffsetDelta + 1,
    values: new Map(
      isMarker ? [] : records.map(({ offset, value }) => [offset, value && textOf(value)]),
    ),
    producerId: (attributes & TRANSACTIONAL) === 0 ? undefined : producerId,
    marker: isMarker ? result : undefined,
  };
}

function positionsIn(bytes: Uint8Array): Position[] {
  return [...textOf(bytes).matchAll(LABELS)].map(([, worker, next]) => {
    return { worker: Number(worker), next: Number(next) };
  });
}

function textOf({ buffer, byteOffset, length }: Uint8Array): string {
  return Buffer.from(buffer, byteOffset, length).toString("latin1");
}
