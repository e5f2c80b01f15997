import { withFields } from "#base";
import type { ReplicaId } from "./entry.ts";
import type { SortedConfiguration } from "./members/membership.ts";
import { jointCommitted } from "./members/quorum.ts";

export interface ReadRequest {
  readonly readId: number;
  readonly from: ReplicaId;
}

export interface ConfirmedRead extends ReadRequest {
  readonly index: number;
}

/**
 * Reads that wait for proof that this replica still leads (thesis 6.4).
 *
 * Reads are numbered in order of arrival within one leadership. A *round* is a broadcast of
 * heartbeats that carries the number of the last read received before it. A response confirms all
 * reads up to that number, so one round serves many reads, and a response to an older round never
 * confirms a later read. The leader assigns the numbers: a repeated request counts as a new read.
 */
export class ReadIndexQueue {
  #waiting: ConfirmedRead[] = [];
  #confirmed = 0;
  /** The read sequence number that the latest heartbeat broadcast carried. */
  #round = 0;
  readonly #acknowledged = new Map<ReplicaId, number>();
  /** Reads that arrived before the first commit of the term; their index is not known yet. */
  #early: ReadRequest[] = [];

  get count(): number {
    return this.#waiting.length + this.#early.length;
  }

  addEarly(request: ReadRequest): void {
    this.#early.push(request);
  }

  takeEarly(): readonly ReadRequest[] {
    const early = this.#early;
    this.#early = [];
    return early;
  }

  add(request: ReadRequest, commitIndex: number): void {
    this.#waiting.push(withFields(request, { index: commitIndex }));
  }

  /** Whether a new round is needed: reads are pending, and no round is in flight. */
  get wantsRound(): boolean {
    return this.#waiting.length > 0 && this.#round <= this.#confirmed;
  }

  /**
   * Call this before broadcasting heartbeats. Returns the sequence number of the newest pending read, which the
   * heartbeats must carry, or 0 if no reads are pending.
   */
  beginRound(): number {
    if (this.#waiting.length === 0) return 0;
    this.#round = this.#confirmed + this.#waiting.length;
    return this.#round;
  }

  acknowledge(from: ReplicaId, round: number): void {
    if (round > this.#round) return;
    this.#acknowledged.set(from, Math.max(this.#acknowledged.get(from) ?? 0, round));
  }

  /** Removes and returns the reads that a quorum has confirmed. The leader, `self`, counts towards that quorum. */
  takeConfirmed(membership: SortedConfiguration, self: ReplicaId): readonly ConfirmedRead[] {
    const quorum = jointCommitted(membership.incoming, membership.outgoing, (id) =>
      id === self ? this.#round : this.#acknowledged.get(id),
    );
    const count = Math.min(quorum, this.#round) - this.#confirmed;
    if (count <= 0) return [];
    const confirmed = this.#waiting.splice(0, count);
    this.#confirmed += count;
    return confirmed;
  }
}
