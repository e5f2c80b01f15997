import { ENTRY_TYPE } from "../../base/index.ts";
import { encodeEnd, nextAppendedAt, successorOf } from "../../log/index.ts";
import type { Log } from "../../log/index.ts";

/**
 * Aborts the transactions that are open at the end of a restored log, as their timeouts would. Their
 * producers belong to the former cluster, and may have written more than the archive has.
 *
 * The log must have a term of its own, and no other voter. The entries are durable when this resolves.
 */
export async function abortOpenTransactions(log: Log, nowMs: number): Promise<void> {
  const { topics } = log;
  const { term } = log.hardState;
  for (const row of [...topics.transactions.open]) {
    const appendedAt = nextAppendedAt(nowMs, log.lastAppendedAt);
    const { producer: previous } = row;
    const next = successorOf(previous);
    log.append({
      index: log.lastIndex + 1,
      term,
      type: ENTRY_TYPE.transaction,
      baseOffset: log.nextOffset,
      appendedAt,
      recordCount: 0,
      payload: encodeEnd(topics, row, { result: "abort", next, previous, term, appendedAt }),
    });
  }
  await log.sync();
}
