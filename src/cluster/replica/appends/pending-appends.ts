/**
 * Limits pending appends, and gives each authenticated client (subject) a share of the limit. Used by the leader, and
 * by followers for the appends that they forward.
 */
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

  /** Counts appends toward a client's limits. Pass negative amounts when the appends are no longer pending. */
  add(subject: string, count: number, bytes: number): void {
    this.#counts.add(subject, count);
    this.#bytes.add(subject, bytes);
  }
}

/**
 * The cost of an append in quanta, where a quantum is how much one client may append before the round-robin queue
 * serves the next client. Many small appends fit into one quantum, so they can still share a batch.
 */
export function quantaOfAppend(count: number, bytes: number): number {
  return Math.max(count / limits.quantumAppendsMax, bytes / limits.quantumAppendBytesMax);
}
