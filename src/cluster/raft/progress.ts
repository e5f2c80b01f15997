import { assert } from "#base";

/**
 * - `probe`: the matching index is unknown; the leader sends one append and waits for the response.
 * - `replicate`: the logs match; appends are sent without waiting, within the window.
 * - `snapshot`: the next entry was compacted; no appends are sent until the snapshot has arrived.
 */
export type ProgressState = "probe" | "replicate" | "snapshot";

export interface ProgressLimits {
  readonly inflightMessagesMax: number;
  readonly inflightBytesMax: number;
}

/**
 * The leader's view of one follower (paper figure 2: nextIndex and matchIndex).
 *
 * Invariants: `match < next`; `match` decreases only after damage; in `snapshot`, `next` is
 * `pendingSnapshot + 1`. Only this class changes the state.
 */
export class Progress {
  match = 0;
  next: number;
  state: ProgressState = "probe";
  /** In `snapshot`: the index of the snapshot in flight. Otherwise 0. */
  pendingSnapshot = 0;
  /** True if the leader has received a message from this follower since the last quorum check. */
  recentActive = false;
  /** Set in `probe` while an append is unacknowledged, and in `replicate` while the in-flight window is full. */
  flowPaused = false;
  readonly inflights: Inflights;
  /** Nonzero if the follower may have lost acknowledged entries. It then does not count towards the quorum. */
  damageId = 0;
  /**
   * The index of the entry that the leader appended when the follower reported damage. The follower has recovered once
   * it stores that entry and a quorum of the other voters has committed it.
   */
  repairIndex = 0;
  /** The highest commit index sent to the follower. */
  #sentCommit = 0;

  constructor(next: number, limits: ProgressLimits) {
    this.next = next;
    this.inflights = new Inflights(limits.inflightMessagesMax, limits.inflightBytesMax);
  }

  /** The follower's match index for computing the commit index. It is 0 while the follower's log is damaged. */
  get acknowledged(): number {
    return this.damageId > 0 ? 0 : this.match;
  }

  get paused(): boolean {
    return this.state === "snapshot" || this.flowPaused;
  }

  becomeProbe(): void {
    const next = Math.max(this.match, this.pendingSnapshot) + 1;
    this.#enter("probe");
    this.next = next;
    this.#sentCommit = Math.min(this.#sentCommit, next - 1);
  }

  becomeReplicate(): void {
    this.#enter("replicate");
    this.next = this.match + 1;
  }

  becomeSnapshot(index: number): void {
    this.#enter("snapshot");
    this.pendingSnapshot = index;
    this.next = index + 1;
    this.#sentCommit = index;
  }

  /** Discards all earlier acknowledgements of the follower (see `damage.ts`). */
  becomeDamaged(damageId: number, repairIndex: number): void {
    this.match = 0;
    this.damageId = damageId;
    this.repairIndex = repairIndex;
    this.#enter("probe");
    this.next = repairIndex;
    this.#sentCommit = 0;
  }

  becomeWhole(): void {
    this.damageId = 0;
    this.repairIndex = 0;
  }

  #enter(state: ProgressState): void {
    this.flowPaused = false;
    this.pendingSnapshot = 0;
    this.state = state;
    this.inflights.reset();
  }

  /** Records that an append with `count` entries was sent. */
  sentEntries(count: number, bytes: number): void {
    assert(this.state !== "snapshot", "no append is sent while a snapshot is in flight");
    if (this.state === "replicate") {
      if (count > 0) {
        this.next += count;
        this.inflights.add(this.next - 1, bytes);
      }
      this.flowPaused = this.inflights.full;
    } else if (count > 0) {
      this.flowPaused = true;
    }
  }

  sentCommit(commit: number): void {
    this.#sentCommit = commit;
  }

  /** Whether an append would advance the follower's commit index. */
  canBumpCommit(commit: number): boolean {
    return commit > this.#sentCommit && this.#sentCommit < this.next - 1;
  }

  /** Records that the follower's log matches up to `index`. Returns false if that was already known. */
  maybeUpdate(index: number): boolean {
    if (index <= this.match) return false;
    this.match = index;
    this.next = Math.max(this.next, index + 1);
    this.flowPaused = false;
    return true;
  }

  /**
   * Lowers `next` after the follower has rejected an append. `rejected` is that append's `previousIndex`, and `hint` is
   * the highest index at which the two logs may match. Returns false if the rejection is stale. `match` is unchanged,
   * and `next` stays above `match`.
   */
  maybeDecrease(rejected: number, hint: number): boolean {
    if (this.state === "replicate") {
      if (rejected <= this.match) return false;
      this.next = this.match + 1;
    } else {
      if (this.next - 1 !== rejected) return false;
      this.next = Math.max(Math.min(rejected, hint + 1), this.match + 1);
      this.flowPaused = false;
    }
    this.#sentCommit = Math.min(this.#sentCommit, this.next - 1);
    return true;
  }
}

interface Inflight {
  /** The last index of the message. */
  readonly index: number;
  readonly bytes: number;
}

/** Unacknowledged appends to one follower, oldest first, limited by number and bytes. */
class Inflights {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  #waiting: Inflight[] = [];
  /** The position in `#waiting` of the oldest unacknowledged append. Earlier elements are removed later, in bulk. */
  #start = 0;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#waiting.length - this.#start;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** The byte limit is soft: the message that fills the window may exceed it. */
  get full(): boolean {
    return this.count >= this.#messagesMax || this.#bytes >= this.#bytesMax;
  }

  add(index: number, bytes: number): void {
    assert(!this.full, "no message is added to a full window");
    this.#waiting.push({ index, bytes });
    this.#bytes += bytes;
  }

  /** Removes the messages up to `index`, which are acknowledged. */
  freeThrough(index: number): void {
    for (; this.#start < this.#waiting.length; this.#start++) {
      const first = this.#waiting[this.#start];
      if (first === undefined || first.index > index) break;
      this.#bytes -= first.bytes;
    }
    if (this.#start * 2 >= this.#waiting.length) {
      this.#waiting = this.#waiting.slice(this.#start);
      this.#start = 0;
    }
  }

  reset(): void {
    this.#waiting = [];
    this.#start = 0;
    this.#bytes = 0;
  }
}
