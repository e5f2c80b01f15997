import type { Clock } from "#base";
import type { CommittedTopics, Partition } from "#storage/log";
import type { CompactedTopic } from "./compacted-topics.ts";

interface DueRound {
  /**
   * The id of the partition's compacted copy when the round became due. If the id has changed since, this leader or
   * another one has completed the round.
   */
  readonly copyId: number | undefined;
  /** The monotonic time at which the compaction round became due. */
  dueAtMs: number;
  cancellations: number;
}

/** The longest time that any pending compaction round has been due, and the most times that any has been cancelled. */
export interface BacklogStatus {
  readonly overdueMs: number;
  readonly cancellations: number;
}

/**
 * Tracks how long each partition has been due for compaction, and how often this process has cancelled the partition's
 * pending round. Neither value is reset when the Raft term changes.
 */
export class Backlog {
  readonly #committed: Pick<CommittedTopics, "table">;
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #rounds = new Map<Partition, DueRound>();
  #inherited = new WeakSet<Partition>();
  #term = 0;

  constructor(committed: Pick<CommittedTopics, "table">, clock: Pick<Clock, "monotonic">) {
    this.#committed = committed;
    this.#clock = clock;
  }

  get status(): BacklogStatus {
    let overdueMs = 0;
    let cancellations = 0;
    for (const partition of this.#rounds.keys()) {
      if (this.#committed.table.partition(partition) !== partition) continue;
      overdueMs = Math.max(overdueMs, this.overdueMs(partition));
      cancellations = Math.max(cancellations, this.#roundOf(partition)?.cancellations ?? 0);
    }
    return { overdueMs, cancellations };
  }

  has(partition: Partition): boolean {
    return this.#roundOf(partition) !== undefined;
  }

  overdueMs(partition: Partition): number {
    const round = this.#roundOf(partition);
    return round === undefined ? 0 : this.#clock.monotonic() - round.dueAtMs;
  }

  /**
   * Call this before each search for partitions to compact. If the term has changed, any partition may have become due
   * under an earlier leader, so all are marked as inherited (see `isInherited`).
   */
  enterTerm(term: number, topics: readonly CompactedTopic[]): void {
    if (term === this.#term) return;
    this.#term = term;
    this.#inherited = new WeakSet(topics.flatMap(({ topic }) => topic.partitions));
  }

  /**
   * Whether the partition may have become due for compaction before the current leader term. If so, the time at which
   * it became due must be estimated from the timestamps in the log.
   */
  isInherited(partition: Partition): boolean {
    return this.#inherited.has(partition);
  }

  /** Notes that a round has been due for at least `overdueMs`. */
  add(partition: Partition, overdueMs: number): void {
    const dueAtMs = this.#clock.monotonic() - overdueMs;
    const round = this.#roundOf(partition);
    const copyId = partition.copy?.topicId;
    if (round === undefined) this.#rounds.set(partition, { copyId, dueAtMs, cancellations: 0 });
    else round.dueAtMs = Math.min(round.dueAtMs, dueAtMs);
  }

  /** Clears `isInherited`. Call this once this leader has determined whether the partition is due, and since when. */
  examined(partition: Partition): void {
    this.#inherited.delete(partition);
  }

  cancelled(partition: Partition): void {
    const round = this.#roundOf(partition);
    if (round !== undefined) round.cancellations += 1;
  }

  delete(partition: Partition): void {
    this.#rounds.delete(partition);
  }

  keepOnly(partitions: ReadonlySet<Partition>): void {
    for (const partition of this.#rounds.keys()) {
      if (!partitions.has(partition)) this.delete(partition);
    }
  }

  #roundOf(partition: Partition): DueRound | undefined {
    const round = this.#rounds.get(partition);
    return round?.copyId === partition.copy?.topicId ? round : undefined;
  }
}
