import { decodeBatch, readBatchHeader } from "../../src/base/index.ts";
import type { TopicBatch, TopicFacts } from "../checkers/index.ts";
import { partsOf } from "./content.ts";

const TYPES = { records: 6, topic: 7, removal: 8 } as const;

/**
 * What an entry does to topics; undefined if nothing. Parsed without the code of the log, so that a
 * mistake there cannot hide itself.
 */
export function topicFactsOf(type: number, payload: Uint8Array): TopicFacts | undefined {
  const view = new DataView(payload.buffer, payload.byteOffset, payload.byteLength);
  const u64 = (at: number): number => Number(view.getBigUint64(at, true));
  const u32 = (at: number): number => view.getUint32(at, true);
  if (type === TYPES.records) {
    const batches = partsOf(type, payload).map(({ topicId, partition, batch }): TopicBatch => {
      return { topicId, partition, ...contentOf(batch) };
    });
    return { kind: "append", batches };
  }
  if (type === TYPES.topic) {
    const topicId = u64(8);
    const partitions = u32(16);
    if (view.getUint8(0) === 1) return { kind: "change", topicId, partitions };
    if (view.getUint8(0) === 2) return { kind: "delete", topicId };
    const name = new TextDecoder().decode(payload.subarray(20, 20 + view.getUint16(2, true)));
    return { kind: "create", name, partitions };
  }
  if (type !== TYPES.removal) return undefined;
  const rows = Array.from({ length: payload.length / 32 }, (_, i) => {
    const place = { topicId: u64(32 * i), partition: u32(32 * i + 8) };
    return {
      ...place,
      kind: u32(32 * i + 12),
      from: u64(32 * i + 16),
      to: u64(32 * i + 24),
    };
  });
  return {
    kind: "remove",
    removals: rows.flatMap((row) => (row.kind === 0 ? [{ ...row, offset: row.from }] : [])),
    erasures: rows.filter(({ kind }) => kind === 1),
    forgotten: rows.filter(({ kind }) => kind === 2),
  };
}

function contentOf(batch: Uint8Array): Pick<TopicBatch, "from" | "values" | "producer"> {
  const { baseOffset: from, producerId, producerEpoch, baseSequence } = readBatchHeader(batch);
  const values = decodeBatch(batch).map(({ value }) =>
    new TextDecoder().decode(value ?? undefined),
  );
  const producer = { name: `${producerId}.${producerEpoch}`, sequence: baseSequence };
  return { from, values, producer: producerId < 0 ? undefined : producer };
}
