import type { TransactionClient } from "#base";

/**
 * The transactional ids that connected clients use, as far as this leader has seen their requests. A
 * producer has one id, so only the latest id of a connection counts: a client that takes a new one for
 * each transaction no longer needs the earlier ones.
 */
export class ConnectedIds {
  readonly #clients = new Map<string, TransactionClient>();
  readonly #latest = new WeakMap<TransactionClient, string>();
  readonly #idsMax: number;

  constructor(idsMax: number) {
    this.#idsMax = idsMax;
  }

  has(transactionalId: string): boolean {
    return this.#clients.get(transactionalId)?.isConnected === true;
  }

  note(transactionalId: string, client: TransactionClient | undefined): void {
    const clients = this.#clients;
    if (client === undefined || clients.get(transactionalId) === client) return;
    const previous = this.#latest.get(client);
    if (previous !== undefined && clients.get(previous) === client) clients.delete(previous);
    this.#latest.set(client, transactionalId);
    clients.set(transactionalId, client);
    if (clients.size <= 2 * this.#idsMax) return;
    // At most half of these ids can still be in the table. Drops the disconnected ids first, then the oldest.
    for (const [id, { isConnected }] of clients) if (!isConnected) clients.delete(id);
    for (const id of clients.keys()) if (clients.size > this.#idsMax) clients.delete(id);
  }
}
