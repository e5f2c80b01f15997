import { membersOf, ProglogError, systemClock } from "../../base/index.ts";
import type { Clock } from "../../base/index.ts";
import type { Replica } from "../../replica/index.ts";
import type { Tails } from "../../service/index.ts";
import * as limits from "../limits.ts";

/**
 * Whether this server is ready as a member of its cluster: it is in the configuration, knows the leader, and has all
 * entries that were committed when it found that leader. After a time without a leader, it must catch up again.
 */
export class ClusterReadiness {
  readonly #replica: Replica;
  readonly #replicaId: number;
  readonly #clock: Clock;
  readonly #ended = new AbortController();
  readonly #unsubscribe: () => void;
  readonly #onChange: (reason: string | undefined) => void;
  #isCaughtUp = false;
  #isCatchingUp = false;
  #cancelTimer: (() => void) | undefined;

  /** `onChange` gets the reason why the server is not ready, or undefined; at once and after each change. */
  constructor(
    replica: Replica,
    replicaId: number,
    onChange: (reason: string | undefined) => void,
    clock: Clock = systemClock,
  ) {
    this.#replica = replica;
    this.#replicaId = replicaId;
    this.#onChange = onChange;
    this.#clock = clock;
    this.#unsubscribe = replica.onChange(() => this.#update());
    this.#update();
  }

  close(): void {
    this.#ended.abort();
    this.#cancelTimer?.();
    this.#unsubscribe();
  }

  #update(): void {
    if (this.#ended.signal.aborted) return;
    const { configuration, leader } = this.#replica.status;
    const members = membersOf(configuration);
    const takesPart = members.some(({ replicaId }) => replicaId === this.#replicaId);
    if (!takesPart || leader === 0) this.#isCaughtUp = false;
    if (takesPart && members.length === 1) this.#onChange(undefined);
    else if (!takesPart) this.#onChange("the server has not joined a cluster yet");
    else if (leader === 0) this.#onChange("no leader is known");
    else if (this.#isCaughtUp) this.#onChange(undefined);
    else {
      this.#onChange("the server is catching up with the leader");
      void this.#catchUp();
    }
  }

  /** A linearizable read waits for exactly the entries that this server lacks. */
  async #catchUp(): Promise<void> {
    if (this.#isCatchingUp) return;
    this.#isCatchingUp = true;
    try {
      await this.#replica.readBarrier(this.#ended.signal);
      this.#isCaughtUp = true;
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      if (this.#ended.signal.aborted) return;
      this.#cancelTimer = this.#clock.after(limits.readinessRetryMs, () => this.#update());
    } finally {
      this.#isCatchingUp = false;
    }
    if (this.#isCaughtUp) this.#update();
  }
}

/**
 * A server that has lost its connection to the others, but not to its clients, gets no new records. After
 * `limits.leaderlessWaitMsMax` without a leader, it ends the streams that wait for records, and clients continue with
 * another server.
 */
export class Leaderless {
  readonly #replica: Pick<Replica, "status">;
  readonly #tails: Pick<Tails, "dismiss">;
  readonly #clock: Clock;
  readonly #unsubscribe: () => void;
  #cancelTimer: (() => void) | undefined;

  constructor(
    replica: Pick<Replica, "status" | "onChange">,
    tails: Pick<Tails, "dismiss">,
    clock: Clock = systemClock,
  ) {
    this.#replica = replica;
    this.#tails = tails;
    this.#clock = clock;
    this.#unsubscribe = replica.onChange(() => this.#update());
    this.#update();
  }

  close(): Promise<void> {
    this.#unsubscribe();
    this.#cancelTimer?.();
    return Promise.resolve();
  }

  #update(): void {
    if (this.#replica.status.leader === 0) {
      this.#cancelTimer ??= this.#clock.after(limits.leaderlessWaitMsMax, () => this.#dismiss());
      return;
    }
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #dismiss(): void {
    this.#cancelTimer = undefined;
    const message =
      "this server knows no leader: read from another one, which may have newer records";
    this.#tails.dismiss(new ProglogError("NOT_LEADER", message));
    this.#update();
  }
}
