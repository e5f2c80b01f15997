import type { TransactionRow } from "#storage/log";

/** Clients send offsets to the group coordinator, possibly on a different connection from their other requests. */
export type RequestPath = "transaction" | "offsets";

/**
 * Recognises requests from connections that a producer has abandoned. Before transaction version 2, a request does not
 * say to which transaction it belongs, so a delayed EndTxn would end the next one (KAFKA-17754).
 *
 * Only this leader knows the connection numbers. It must close the connections that it accepted before it led.
 */
export class ConnectionOrder {
  /** The newest connection number per request path. A restarted producer gets a new row, which resets the numbers. */
  readonly #newest = new WeakMap<TransactionRow, Record<RequestPath, number>>();

  /** Call this only for the current epoch, so that a fenced producer cannot lock out its successor. */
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
