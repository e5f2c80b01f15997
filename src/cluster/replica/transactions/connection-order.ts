import type { TransactionRow } from "#storage/log";

/**
 * The two kinds of request whose connections are tracked separately. A client sends offset commits to the group
 * coordinator, so they may use a different connection from its other transaction requests.
 */
export type RequestPath = "transaction" | "offsets";

/**
 * Detects requests that arrive on a connection that the producer has since replaced. Before Kafka's transaction version
 * 2, a request does not identify its transaction, so a delayed EndTxn would end the producer's next transaction
 * (KAFKA-17754).
 *
 * Connection numbers are local to this server and are not replicated. A new leader must therefore close the connections
 * that it accepted before it became leader.
 */
export class ConnectionOrder {
  /**
   * The number of the newest connection that each transactional id has used, for each `RequestPath`. A restarted
   * producer gets a new `TransactionRow` object as its key, so connections from before the restart no longer count.
   */
  readonly #newest = new WeakMap<TransactionRow, Record<RequestPath, number>>();

  /**
   * Returns false if the producer has already used a newer connection; otherwise records this one as the newest. Call
   * this only for requests of the current epoch, or a fenced producer could reconnect and lock out its successor.
   */
  admits(row: TransactionRow, path: RequestPath, connection: number | undefined): boolean {
    if (connection === undefined) return true;
    let newest = this.#newest.get(row);
    if (newest === undefined) {
      newest = { transaction: 0, offsets: 0 };
      this.#newest.set(row, newest);
    }
    if (connection < newest[path]) return false;
    newest[path] = connection;
    return true;
  }
}
