import * as limits from "../limits.ts";

/** The part of a `PartitionReader` that is needed here. Its identity distinguishes the partitions. */
interface Partition {
  readonly highWatermark: number;
}

interface Redirect {
  readonly offset: number;
  readonly atMs: number;
}

/**
 * Tracks the redirects of one connection, to notice if they do not work. A redirect carries no records, so a client
 * that ignores it, or cannot use the follower, would otherwise never get any.
 *
 * Such a client returns to the leader at the offset at which it was redirected. The leader then serves the connection
 * itself for `kafkaLeaderStayMs`. A client that has advanced is redirected again immediately, because clients also
 * return whenever their preferred replica expires. A sample of the partitions is enough to tell the two apart.
 */
export class Redirects {
  /** Selects this connection's follower among several. Assigned at the first redirect. */
  followerIndex: number | undefined;
  /** Whether this server has rejected the connection's latest fetch, because it is a follower. */
  wasRejected = false;
  readonly #openedAtMs: number;
  /** The oldest is the first. */
  readonly #samples = new Map<Partition, Redirect>();
  #newest: Partition | undefined;
  #staysUntilMs = 0;

  constructor(nowMs: number) {
    this.#openedAtMs = nowMs;
  }

  ageMs(nowMs: number): number {
    return nowMs - this.#openedAtMs;
  }

  /** Whether the leader may redirect a fetch of the partition at `offset`. If it does, it must call `add`. */
  allows(partition: Partition, offset: number, nowMs: number): boolean {
    if (nowMs < this.#staysUntilMs) return false;
    const last = this.#samples.get(partition);
    if (last?.offset !== offset) return true;
    // In an idle partition, the offset stays the same even if the redirect has worked.
    const isIdle = offset === partition.highWatermark;
    if (isIdle && nowMs - last.atMs >= limits.kafkaLeaderStayMs) return true;
    this.#staysUntilMs = nowMs + limits.kafkaLeaderStayMs;
    this.#samples.clear();
    return false;
  }

  add(partition: Partition, offset: number, nowMs: number): void {
    const samples = this.#samples;
    samples.delete(partition);
    const [oldest] = samples.size < limits.kafkaRedirectSamplesMax ? [] : samples;
    if (oldest !== undefined) {
      // While all samples are recent, only the newest is replaced. Otherwise a client with many partitions would
      // displace each one before it returns to it.
      const isRecent = nowMs - oldest[1].atMs < limits.kafkaLeaderStayMs;
      samples.delete(isRecent ? (this.#newest as Partition) : oldest[0]);
    }
    this.#newest = partition;
    samples.set(partition, { offset, atMs: nowMs });
  }
}
