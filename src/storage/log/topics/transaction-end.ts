import { markerBatch } from "#base";
import type { ProducerIdentity, TransactionResult } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import type { TopicPart } from "../format/topic-entry.ts";
import { encodeTransaction, NEW_PRODUCER_ID } from "../format/transaction-entry.ts";
import type { FirstOffset } from "../format/transaction-entry.ts";
import type { Partition, TopicTable } from "./topic-table.ts";
import type { TransactionRow } from "./transaction-table.ts";

export interface EndOptions {
  readonly result: TransactionResult;
  /** The values that `TransactionRow.producer` and `TransactionRow.previous` will have after the transaction ends. */
  readonly next: ProducerIdentity;
  readonly previous?: ProducerIdentity | undefined;
  /** The term and the time of the entry that ends the transaction. */
  readonly term: number;
  readonly appendedAt: number;
  /**
   * For a commit: the batch that stores the transaction's consumer group offsets. The caller must already have assigned
   * this batch its base offset.
   */
  readonly parts?: readonly TopicPart[] | undefined;
}

/**
 * Encodes the entry that ends `row`'s transaction, with a commit or abort marker for each of its partitions. The
 * markers use the partitions' current next offsets, so this must be the next entry applied to `topics`.
 */
export function encodeEnd(
  topics: TopicTable,
  row: TransactionRow,
  options: EndOptions,
): Uint8Array {
  const { result, next, previous, term: leaderEpoch, appendedAt: timestampMs } = options;
  const { producer } = row;
  const parts: TopicPart[] = [];
  const aborted: FirstOffset[] = [];
  for (const each of row.open?.partitions ?? []) {
    const { topicId, partition, firstOffset } = each;
    const offset = (topics.partition(each) as Partition).nextOffset;
    const batch = markerBatch({ result, producer, offset, leaderEpoch, timestampMs });
    parts.push({ topicId, partition, batch });
    if (result === "abort" && each.records > 0) aborted.push({ topicId, partition, firstOffset });
  }
  parts.push(...(options.parts ?? []));
  return encodeTransaction({ kind: "end", producer, result, next, previous, aborted }, parts);
}

/**
 * Returns the producer identity that fences off the given one: the same id with the next epoch, or a new id if the
 * epoch has reached its maximum.
 */
export function successorOf({ id, epoch }: ProducerIdentity): ProducerIdentity {
  if (epoch < baseLimits.transactionEpochMax) return { id, epoch: epoch + 1 };
  return { id: NEW_PRODUCER_ID, epoch: 0 };
}
