import { backoffMs } from "#base";
import * as limits from "../limits.ts";
import type { ServerConnection } from "./server-connection.ts";
import type { ServerHealth } from "./server-health.ts";

/** A channel option: the rack of the client. */
export const RACK_OPTION = "proglog.rack";

interface Avoidance {
  readonly failures: number;
  readonly untilMs: number;
}

/** Chooses among the voters in the client's rack, which get its reads while they can serve them. */
export class LocalRack {
  readonly #health: Pick<ServerHealth, "stateOf">;
  readonly #avoided = new WeakMap<ServerConnection, Avoidance>();
  #voters: readonly ServerConnection[] = [];
  #leader: ServerConnection | undefined;

  constructor(health: Pick<ServerHealth, "stateOf">) {
    this.#health = health;
  }

  /** Sets the voters in the rack, and the cluster's leader, which may be in another rack. */
  update(voters: readonly ServerConnection[], leader: ServerConnection | undefined): void {
    this.#voters = voters;
    this.#leader = leader;
  }

  /**
   * The servers to read from: the leader if it is in the rack and healthy, otherwise the healthy followers there.
   * Returns `wait` if the result depends on a running health check or connection attempt.
   */
  choose(): readonly ServerConnection[] | "wait" {
    if (this.#voters.length === 0) return this.#voters;
    const usable = this.#voters.filter((server) => !server.isLeaving && !this.#isAvoided(server));
    const leader = this.#serving(usable.filter((server) => server === this.#leader));
    return leader === "wait" || leader.length > 0 ? leader : this.#serving(usable);
  }

  /** Whether a stream on `server` crosses racks, although a server in the rack could serve it now. */
  canReplace(server: ServerConnection): boolean {
    if (this.#voters.includes(server)) return false;
    const choice = this.choose();
    return choice !== "wait" && choice.length > 0;
  }

  /**
   * Suspends the preference for a server on which a read has failed. Otherwise every retry would go to that server, as
   * long as it passes its health checks.
   */
  readFailed(server: ServerConnection): void {
    // Concurrent reads that fail together count as one failure.
    if (!this.#voters.includes(server) || this.#isAvoided(server)) return;
    const nowMs = performance.now();
    const last = this.#avoided.get(server);
    const isRepeated = last !== undefined && nowMs - last.untilMs < limits.rackAvoidedMsMax;
    const failures = isRepeated ? last.failures + 1 : 1;
    const untilMs = nowMs + backoffMs(failures, limits.rackAvoidedMsMin, limits.rackAvoidedMsMax);
    this.#avoided.set(server, { failures, untilMs });
  }

  #isAvoided(server: ServerConnection): boolean {
    return performance.now() < (this.#avoided.get(server)?.untilMs ?? 0);
  }

  #serving(servers: readonly ServerConnection[]): readonly ServerConnection[] | "wait" {
    const ready = servers.filter(({ isReady }) => isReady);
    const states = ready.map((server) => this.#health.stateOf(server));
    const serving = ready.filter((_, at) => states[at] === "serving");
    const isUndecided = states.includes("unknown") || servers.some(({ isPending }) => isPending);
    return serving.length === 0 && isUndecided ? "wait" : serving;
  }
}
