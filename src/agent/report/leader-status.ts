import { isError, ProglogError } from "#base";
import type { Clock, ClusterStatus } from "#base";
import * as limits from "../limits.ts";

/** The leader and the term that a server knows. */
type Leadership = Pick<ClusterStatus, "leader" | "term">;

interface PendingRequest extends Leadership {
  /** Resolves when the leader responds, or after `limits.leaderStatusWaitMs`. */
  readonly patience: Promise<void>;
}

/**
 * Fetches and caches the leader's `GetStatus` response on a follower. A call to a dead leader takes many seconds to
 * fail, so callers wait only briefly, and then use the cached response. At most one call per leader is in flight.
 */
export class LeaderStatus {
  readonly #ask: () => Promise<ClusterStatus>;
  readonly #clock: Clock;
  #open: PendingRequest | undefined;
  #last: { readonly status: ClusterStatus; readonly atMs: number } | undefined;

  constructor(ask: () => Promise<ClusterStatus>, clock: Clock) {
    this.#ask = ask;
    this.#clock = clock;
  }

  async refresh(known: Leadership): Promise<void> {
    if (this.#open === undefined || !isSame(this.#open, known)) this.#open = this.#begin(known);
    await this.#open.patience;
  }

  /** The cached status of the given leader; undefined unless that leader has responded recently. */
  of(known: Leadership): ClusterStatus | undefined {
    const last = this.#last;
    if (last === undefined || !isSame(last.status, known)) return undefined;
    return this.#clock.monotonic() - last.atMs <= limits.leaderStatusAgeMsMax
      ? last.status
      : undefined;
  }

  #begin({ leader, term }: Leadership): PendingRequest {
    const patience = new Promise<void>((resolve, reject) => {
      const cancel = this.#clock.after(limits.leaderStatusWaitMs, resolve);
      const end = (status: ClusterStatus | undefined): void => {
        cancel();
        resolve();
        if (this.#open?.patience !== patience) return;
        this.#open = undefined;
        // If the leader is unreachable, `GetStatus` returns this server's own status, which must not be cached as the
        // leader's.
        const isFromLeader = status?.answeredBy === leader;
        this.#last = isFromLeader ? { status, atMs: this.#clock.monotonic() } : undefined;
      };
      this.#ask().then(end, (error: unknown) => {
        if (isError(error) && !(error instanceof ProglogError)) reject(error);
        end(undefined);
      });
    });
    return { leader, term, patience };
  }
}

function isSame(a: Leadership, b: Leadership): boolean {
  return a.leader === b.leader && a.term === b.term;
}
