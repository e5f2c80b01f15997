import type { AbortTransaction, Clock } from "#base";
import type { OpenTransaction, TopicTable, TransactionRow } from "#storage/log";
import * as limits from "../limits.ts";

export interface TransactionTimeoutsDeps {
  readonly log: { readonly topics: TopicTable };
  readonly clock: Clock;
  /** Proposes the abort. If the transaction stays open, this is called again. */
  readonly expire: (row: TransactionRow, request: AbortTransaction) => void;
}

/**
 * Aborts transactions that exceed their timeout, as measured by the leader's monotonic clock. A single timer fires at
 * the earliest known deadline and scans all open transactions, so there is no timer to cancel when a transaction ends.
 */
export class TransactionTimeouts {
  readonly #deps: TransactionTimeoutsDeps;
  /**
   * The deadline of each open transaction. The map exists only on the leader, and on a sole voter that has lost
   * leadership because its disk was full.
   */
  #deadlines: WeakMap<OpenTransaction, number> | undefined;
  /**
   * The time that each open transaction had left when this replica lost leadership. If the replica is re-elected, the
   * transaction gets at most that time instead of a new grace period. Otherwise an election every few seconds would
   * keep the transaction from ever timing out.
   */
  readonly #leftMs = new WeakMap<OpenTransaction, number>();
  #timer: { readonly atMs: number; readonly cancel: () => void } | undefined;

  constructor(deps: TransactionTimeoutsDeps) {
    this.#deps = deps;
  }

  /**
   * Sets the deadlines of newly opened transactions. Call this after the leader has processed each group of appends,
   * with the result of `TransactionRules.takeOpening`.
   */
  watch(opening: readonly TransactionRow[]): void {
    if (this.#deadlines !== undefined && opening.length === 0) return;
    const { log, clock } = this.#deps;
    const isInherited = this.#deadlines === undefined;
    const deadlines = (this.#deadlines ??= new WeakMap());
    const nowMs = clock.monotonic();
    for (const { open, timeoutMs } of isInherited ? log.topics.transactions.open : opening) {
      if (open === undefined || deadlines.has(open)) continue;
      const restMs = isInherited ? restOf(timeoutMs, clock.now() - open.startedAt) : timeoutMs;
      const atMs = nowMs + Math.min(restMs, this.#leftMs.get(open) ?? restMs);
      deadlines.set(open, atMs);
      this.#wakeAt(atMs, nowMs);
    }
  }

  /** Call this when the replica ceases to lead. */
  stop(): void {
    const { log, clock } = this.#deps;
    const deadlines = this.#deadlines;
    for (const { open } of deadlines === undefined ? [] : log.topics.transactions.open) {
      const atMs = open === undefined ? undefined : deadlines?.get(open);
      if (atMs !== undefined) this.#leftMs.set(open as OpenTransaction, atMs - clock.monotonic());
    }
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#deadlines = undefined;
  }

  #wakeAt(atMs: number, nowMs: number): void {
    if (atMs >= (this.#timer?.atMs ?? Infinity)) return;
    this.#timer?.cancel();
    const waitMs = Math.max(atMs - nowMs, limits.transactionSweepMsMin);
    this.#timer = { atMs, cancel: this.#deps.clock.after(waitMs, () => this.#sweep()) };
  }

  #sweep(): void {
    this.#timer = undefined;
    const deadlines = this.#deadlines;
    if (deadlines === undefined) return;
    const { log, clock, expire } = this.#deps;
    const nowMs = clock.monotonic();
    let nextMs = Infinity;
    for (const row of log.topics.transactions.open) {
      const { transactionalId, timeoutMs } = row;
      const open = row.open as OpenTransaction;
      let atMs = deadlines.get(open) ?? nowMs + timeoutMs;
      if (atMs <= nowMs) {
        expire(row, { transactionalId, firstIndex: open.firstIndex });
        atMs = nowMs + limits.transactionAbortRetryMs;
      }
      deadlines.set(open, atMs);
      nextMs = Math.min(nextMs, atMs);
    }
    this.#wakeAt(nextMs, nowMs);
  }
}

/**
 * Returns the time left for a transaction that was opened under an earlier leader. The transaction's age is subtracted
 * from its timeout, so that elections cannot keep it open indefinitely. At least a grace period remains, because the
 * two leaders' clocks may differ, and the producer needs time to find the new leader.
 */
function restOf(timeoutMs: number, ageMs: number): number {
  return Math.min(timeoutMs, Math.max(timeoutMs - ageMs, limits.transactionGraceMs));
}
