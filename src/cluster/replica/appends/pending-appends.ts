/** Divides the capacity for pending appends among subjects, on the leader and on a forwarding follower. */
import { Quota } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";

/** Tracks the number and total size of the appends that await a response. */
export class PendingAppends {
  readonly #counts = new Quota(limits.proposalsMax);
  readonly #bytes = new Quota(baseLimits.proposalsBytesMax);

  get count(): number {
    return this.#counts.total;
  }

  admits(subject: string, bytes: number): boolean {
    return this.#counts.admits(subject, 1) && this.#bytes.admits(subject, bytes);
  }

  /** Negative amounts release capacity. */
  add(subject: string, count: number, bytes: number): void {
    this.#counts.add(subject, count);
    this.#bytes.add(subject, bytes);
  }
}

/** An append's cost in round-robin quanta. Many small appends fit into one quantum, so they can still share a batch. */
export function quantaOfAppend(count: number, bytes: number): number {
  return Math.max(count / limits.quantumAppendsMax, bytes / limits.quantumAppendBytesMax);
}
