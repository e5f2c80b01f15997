import type { Span } from "#base";
import * as limits from "../limits.ts";
import type { Proposal } from "./proposals.ts";

interface Traced {
  readonly span: Span;
  /** The span of the current phase. */
  part: Span | undefined;
  isAgreed: boolean;
}

/**
 * Spans for the phases of sampled appends: replication to a majority (`raft.replicate`), then
 * application on this replica (`raft.apply`). Appends that are not sampled have no cost here.
 */
export class AppendTraces {
  readonly #open = new Map<Proposal, Traced>();

  /** Traces a proposal until it is settled. Does nothing if too many proposals are being traced. */
  begin(proposal: Proposal, span: Span): void {
    if (this.#open.size >= limits.tracedAppendsMax) return;
    this.#open.set(proposal, { span, part: undefined, isAgreed: false });
  }

  /** Starts the `raft.replicate` span of each traced append that the leader has just assigned to a log entry. */
  decided(): void {
    for (const [{ response, waitIndex: index }, traced] of this.#open) {
      if (traced.part !== undefined || response === undefined) continue;
      traced.part = traced.span.child("raft.replicate", { index });
    }
  }

  /**
   * Called when a majority has stored the log up to `index`. For each traced append up to that index, ends the
   * `raft.replicate` span and starts the `raft.apply` span.
   */
  agreed(index: number): void {
    for (const [{ waitIndex }, traced] of this.#open) {
      if (traced.part === undefined || traced.isAgreed || waitIndex > index) continue;
      traced.isAgreed = true;
      traced.part.end();
      traced.part = traced.span.child("raft.apply", { index: waitIndex });
    }
  }

  ended(proposal: Proposal, error?: string): void {
    this.#open.get(proposal)?.part?.end(error);
    this.#open.delete(proposal);
  }
}
