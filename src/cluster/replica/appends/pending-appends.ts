/** How subjects share the appends that wait: on the leader, and on a follower that forwards them. */
import { Quota } from "#base";
import * as baseLimits from "../../../base/limits.ts";
import * as limits from "../limits.ts";

/** The appends without an answer, by number and by bytes. */
export class PendingAppends {
  readonly #counts = new Quota(limits.proposalsMax);
  readonly #bytes = new Quota(baseLimits.proposalsBytesMax);

  get count(): number {
    return this.#counts.total;
  }

  admits(subject: string, bytes: number): boolean {
    return this.#counts.admits(subject, 1) && this.#bytes.admits(subject, bytes);
  }

  /** Negative amounts are given back. */
  add(subject: string, count: number, bytes: number): void {
    this.#counts.add(subject, count);
    this.#bytes.add(subject, bytes);
  }
}

/** A quantum has many small appends, so that they can still share a batch. */
export function quantaOfAppend(count: number, bytes: number): number {
  return Math.max(count / limits.quantumAppendsMax, bytes / limits.quantumAppendBytesMax);
}
