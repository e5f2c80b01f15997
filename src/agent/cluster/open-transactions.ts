import type {
  ListedTransaction,
  ListTransactionsRequest,
  OpenTransactions,
  TransactionInfo,
} from "#base";
import * as limits from "../limits.ts";

/** The answer to `ListTransactions`. `nowMs`: since 1970. */
export function listOpen(
  all: Iterable<TransactionInfo>,
  { inTopic = "", limit = 0 }: ListTransactionsRequest,
  nowMs: number,
): OpenTransactions {
  const found: ListedTransaction[] = [];
  for (const { transactionalId, owner, producer, timeoutMs, open } of all) {
    if (open === undefined) continue;
    const held = open.partitions.flatMap(({ topic, partition, firstOffset }) =>
      firstOffset === undefined || (inTopic !== "" && topic !== inTopic)
        ? []
        : { topic, partition, firstOffset },
    );
    if (inTopic !== "" && held.length === 0) continue;
    found.push({
      transactionalId,
      owner,
      producerId: producer.id,
      producerEpoch: producer.epoch,
      firstIndex: open.firstIndex,
      // The clock of an earlier leader may have been ahead.
      ageMs: Math.max(0, Math.floor(nowMs - open.startedAtMs)),
      timeoutMs,
      hasOffsets: open.hasOffsets,
      partitionCount: held.length,
      partitions: held.slice(0, limits.listedTransactionPartitionsMax),
    });
  }
  found.sort((a, b) => a.firstIndex - b.firstIndex);
  const count = Math.min(limit || Infinity, limits.listedTransactionsMax);
  return { transactions: found.slice(0, count), total: found.length };
}
