import type { Clock } from "#base";
import type { Consensus } from "../consensus/consensus.ts";
import * as limits from "../limits.ts";
import { CommitWindow } from "./commit-window.ts";
import type { Allowance, RoundResult } from "./turns.ts";

export interface FlowControlDeps {
  readonly consensus: Pick<Consensus, "appendNoop" | "joinPace" | "lastIndex">;
  readonly clock: Clock;
}

/** Decides how much data may leave the leader's fair queue: what fits into the commit window and a joiner's pace. */
export class FlowControl {
  readonly window: CommitWindow = new CommitWindow();
  readonly #deps: FlowControlDeps;
  #agreedIndex = 0;
  #storedIndex = 0;

  constructor(deps: FlowControlDeps) {
    this.#deps = deps;
  }

  /** Small appends may overdraw a joiner's credit, so that only the large writers are slowed. */
  get allowance(): Allowance {
    const { roomBytes } = this.window;
    const { creditBytes } = this.#deps.consensus.joinPace;
    return {
      bytes: Math.min(roomBytes, creditBytes),
      smallBytes: Math.min(roomBytes, creditBytes + limits.joinOverdraftBytes),
    };
  }

  /** Call this when a majority has stored the log up to `index`. */
  agreed(index: number): void {
    this.#agreedIndex = index;
    this.#release();
  }

  /** Call this when the leader has stored its whole log. */
  stored(): void {
    this.#storedIndex = this.#deps.consensus.lastIndex;
    this.#release();
  }

  /** Call this after each decision round, with the time at which it began. */
  decided({ bytes, dataBytes, isHeldBack }: RoundResult, beganAtMs: number): void {
    const { consensus, clock } = this.#deps;
    const { window } = this;
    if (bytes > 0) window.sent(consensus.lastIndex, bytes, dataBytes, beganAtMs);
    if (!isHeldBack) return;
    if (consensus.joinPace.creditBytes < window.roomBytes) consensus.joinPace.heldBack();
    else window.heldBack(clock.monotonic());
    if (window.isProbeDue && consensus.appendNoop()) {
      window.sent(consensus.lastIndex, 0, 0, clock.monotonic());
    }
  }

  /**
   * The followers can form a majority without the leader. If the window followed only their rate, each round would be
   * a long write for a slower leader, and every append would wait for it.
   */
  #release(): void {
    const index = Math.min(this.#agreedIndex, this.#storedIndex);
    this.window.committed(index, this.#deps.clock.monotonic());
  }
}
