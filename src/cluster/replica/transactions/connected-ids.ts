import type { TransactionClient } from "#base";

/**
 * Tracks which transactional ids belong to connected clients, based on the requests that this leader has seen. Only the
 * latest id of each connection counts. A producer uses one id at a time, so a client that generates a new id for each
 * transaction no longer needs the earlier ones.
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
    // The transaction table holds at most `#idsMax` ids, so at least half of this map is stale. Drop the ids of
    // disconnected clients first, then the oldest.
    for (const [id, { isConnected }] of clients) if (!isConnected) clients.delete(id);
    for (const id of clients.keys()) if (clients.size > this.#idsMax) clients.delete(id);
  }
}
