import { largestUser } from "#base";
import type { ProducerIdentity } from "#base";
import type { TransactionRow, TransactionTable } from "#storage/log";
import * as limits from "../limits.ts";

/**
 * Matches the fixed prefix of a generated transactional id. Flink appends a subtask and a checkpoint number. In other
 * ids, the variable part starts at the first word with a digit, or is the last word.
 */
const PREFIX = /^.*(?=-\d+-\d+$)|^\D*[^a-z\d]|^\D*/is;

/** A planned eviction. Each use of the row replaces its `producer` object, which cancels the eviction. */
interface Victim {
  readonly transactionalId: string;
  readonly producer: ProducerIdentity;
}

/**
 * The order in which a subject loses its transactional ids when the table is full. Unauthenticated applications are
 * all one subject, so the order must find the application that generates ids:
 *
 * 1. Ids without a connected client go before those with one.
 * 2. Of these, single-use ids go before reused ones.
 * 3. Of these, the prefix with the most ids goes first, starting with its least recently used id.
 *
 * Rules 2 and 3 skip small sets (`transactionalIdsSparedRatio`, `singleUseIdsSparedRatio`). Otherwise, new ids would
 * evict each other immediately in a table that is full of abandoned ones.
 */
export class EvictionOrder {
  readonly #isConnected: (transactionalId: string) => boolean;
  /** The planned evictions, by owner. Planning scans the whole table, so each plan covers several evictions. */
  readonly #plans = new Map<string, Victim[]>();

  constructor(isConnected: (transactionalId: string) => boolean) {
    this.#isConnected = isConnected;
  }

  /** Yields all of the owner's rows in eviction order, including those with an open transaction. */
  *rowsOf(table: TransactionTable, owner: string): Generator<TransactionRow, void> {
    const taken = new Set<TransactionRow>();
    const isLeft = (row: TransactionRow): boolean => row.owner === owner && !taken.has(row);
    const isCandidate = (row: TransactionRow): boolean =>
      isLeft(row) && row.open === undefined && !this.#isConnected(row.transactionalId);
    for (;;) {
      const victim = this.#nextVictim(table, owner, isCandidate);
      if (victim === undefined) break;
      const row = table.named(victim.transactionalId);
      if (row?.producer !== victim.producer || !isCandidate(row)) continue;
      taken.add(row);
      yield row;
    }
    const rest = [...table.all].filter(isLeft);
    yield* rest.filter((row) => !this.#isConnected(row.transactionalId));
    yield* rest.filter((row) => this.#isConnected(row.transactionalId));
  }

  #nextVictim(
    table: TransactionTable,
    owner: string,
    isCandidate: (row: TransactionRow) => boolean,
  ): Victim | undefined {
    const planned = this.#plans.get(owner)?.shift();
    if (planned !== undefined) return planned;
    const idCount = table.ids.of(owner);
    const sparedCount = Math.floor(idCount * limits.transactionalIdsSparedRatio);
    const candidates = [...table.all].filter(isCandidate);
    const singleUse = candidates.filter((row) => !table.isReused(row));
    const isFlooded =
      singleUse.length > idCount * limits.singleUseIdsSparedRatio ||
      withBusiestPrefix(singleUse).length > sparedCount;
    const preferred = isFlooded ? singleUse : candidates;
    const busiest = withBusiestPrefix(preferred);
    const plan = (busiest.length > sparedCount ? busiest : preferred)
      .slice(0, Math.max(1, sparedCount / 2))
      .map(({ transactionalId, producer }) => ({ transactionalId, producer }));
    if (this.#plans.size >= limits.evictionPlansMax) this.#plans.clear();
    this.#plans.set(owner, plan);
    return plan.shift();
  }
}

/** The rows whose transactional ids have the most common prefix, in their original order. */
function withBusiestPrefix(rows: readonly TransactionRow[]): readonly TransactionRow[] {
  const byPrefix = new Map<string, TransactionRow[]>();
  for (const row of rows) {
    const prefix = PREFIX.exec(row.transactionalId)?.[0] ?? "";
    const group = byPrefix.get(prefix);
    if (group === undefined) byPrefix.set(prefix, [row]);
    else group.push(row);
  }
  return byPrefix.get(largestUser(byPrefix, ({ length }) => length) ?? "") ?? [];
}
