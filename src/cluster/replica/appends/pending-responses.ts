import { assert, Deque } from "#base";
import type { ProglogError } from "#base";

import type { Proposal, ProposalQueue } from "./proposals.ts";

/** The committed part of the local log. */
export interface Committed {
  readonly commitIndex: number;
  /** The term of the entry at an index; undefined if it is compacted or does not exist. */
  readonly termAt: (index: number) => number | undefined;
}

/**
 * Decided proposals whose responses cannot be sent yet. An append waits until its entry is committed, a duplicate until
 * its original is, and a sole voter's rejection until the entries that it depends on are.
 *
 * When leadership ends, pending proposals are *held*, because the next leader may still commit
 * them. Their outcome is known as soon as an entry of a later term is committed here. An entry of
 * an earlier term is then either below it in this log, or it can never be committed: terms do not
 * decrease along a log, and every leader has all committed entries (Raft, sections 5.3 and 5.4).
 */
export class PendingResponses {
  readonly #queue: ProposalQueue;
  readonly #waiting = new Deque<Proposal>();
  /**
   * The number of held proposals. They are at the head of `#waiting`, because no proposal is decided without
   * leadership.
   */
  #heldCount = 0;

  constructor(queue: ProposalQueue) {
    this.#queue = queue;
  }

  [Symbol.iterator](): Iterator<Proposal> {
    return this.#waiting[Symbol.iterator]();
  }

  add(proposal: Proposal): void {
    this.#waiting.push(proposal);
  }

  get heldCount(): number {
    return this.#heldCount;
  }

  /**
   * Call this when leadership ends. All waiting proposals become *held*: they wait until it is known whether the next
   * leader commits their entries. Later appends on their streams fail with `rejection`.
   */
  hold(rejection: ProglogError): void {
    this.#heldCount = this.#waiting.length;
    for (const { stream } of this.#waiting) if (stream !== undefined) stream.failed ??= rejection;
  }

  /**
   * Responds to the proposals that were uncommitted when leadership ended, as far as `committed` shows their outcome. A
   * proposal whose entry can never be committed fails with `rejection`. If the entry at its index has already been
   * deleted, the term there cannot be checked. The outcome is then unknown, and the proposal fails with `lost`.
   */
  resolveHeld(committed: Committed, rejection: ProglogError, lost: ProglogError): void {
    while (this.#heldCount > 0) {
      const head = this.#waiting.peek();
      assert(head !== undefined, "a held proposal is in the queue");
      const outcome = outcomeOf(head, committed);
      if (outcome === "open") return;
      this.#heldCount--;
      this.#waiting.shift();
      if (outcome === "committed") this.#queue.settle(head);
      else this.#queue.fail(head, outcome === "dead" ? rejection : lost);
    }
  }

  /** Fails all held proposals, because their outcome did not become known in time. */
  failHeld(lost: ProglogError): void {
    for (; this.#heldCount > 0; this.#heldCount--) {
      const head = this.#waiting.shift();
      assert(head !== undefined, "a held proposal is in the queue");
      this.#queue.fail(head, lost);
    }
  }

  /**
   * Settles the proposals that waited for entries up to `index`, in the order of decision. This is usually also the
   * order of indexes; only a retried append may wait for a lower index than its predecessors, and then it waits for
   * them too.
   */
  commit(index: number): void {
    for (let head = this.#waiting.peek(); head !== undefined; head = this.#waiting.peek()) {
      if (head.waitIndex > index) return;
      this.#waiting.shift();
      this.#queue.settle(head);
    }
  }

  /**
   * Fails all pending proposals above `committedIndex`: appends with `error`, rejected proposals with `rejection`,
   * because they appended nothing.
   */
  fail(committedIndex: number, error: ProglogError, rejection: ProglogError): void {
    this.#heldCount = 0;
    for (let head = this.#waiting.shift(); head !== undefined; head = this.#waiting.shift()) {
      if (head.waitIndex <= committedIndex) this.#queue.settle(head);
      else this.#queue.fail(head, head.rejection === undefined ? error : rejection);
    }
  }
}

/** The outcome of an append of an earlier leadership, according to the committed log. */
function outcomeOf(
  { response, waitIndex }: Proposal,
  { commitIndex, termAt }: Committed,
): "committed" | "dead" | "open" | "gone" {
  // A rejected proposal appended nothing.
  if (response === undefined) return "dead";
  // A leader writes one entry at each index, so index and term identify the entry of the proposal.
  if (waitIndex <= commitIndex) {
    const term = termAt(waitIndex);
    if (term === undefined) return "gone";
    return term === response.term ? "committed" : "dead";
  }
  return (termAt(commitIndex) ?? 0) > response.term ? "dead" : "open";
}
