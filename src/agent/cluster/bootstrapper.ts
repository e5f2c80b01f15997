import { below, ProglogError, sleep, systemClock, systemRandom } from "#base";
import type { Clock, ConfigurationMember, Observer, Random } from "#base";
import { newClusterId } from "#storage/log";
import {
  decide,
  decodeBootstrapState,
  decodeProposal,
  encodeBootstrap,
  grant,
  IDLE,
  outcomeOf,
  planBootstrap,
} from "#cluster/replica";
import type { BootstrapState, Outcome, Proposal, Waiting } from "#cluster/replica";
import type { PeerCalls } from "#cluster/transport";
import * as limits from "../limits.ts";

export interface BootstrapperDeps {
  readonly own: ConfigurationMember;
  /** The number of servers that create the cluster. With 0, this server only responds to other servers. */
  readonly expect: number;
  readonly calls: Pick<PeerCalls, "call" | "handle">;
  /** The other servers that gossip reports as alive. */
  readonly seen: () => readonly ConfigurationMember[];
  /** Whether this server belongs to a cluster or has entries in its log. */
  readonly hasState: () => boolean;
  /**
   * Persists this server's bootstrap state, including its agreement to join a proposed cluster. `save` resolves once
   * the state is durable.
   */
  readonly store: {
    readonly load: () => Promise<Uint8Array | undefined>;
    readonly save: (bytes: Uint8Array) => Promise<void>;
  };
  /**
   * Durably makes this server a member of the proposed cluster. Called once the proposal is committed, and again after
   * a crash, so it must be idempotent.
   */
  readonly adopt: (proposal: Proposal) => Promise<void>;
  readonly onFailure: (error: ProglogError) => void;
  readonly observer: Observer;
  readonly clock?: Clock | undefined;
  readonly random?: Random | undefined;
}

const OUTCOMES: readonly Outcome[] = ["open", "aborted", "committed"];

/**
 * Forms a cluster from new servers that have the same `--bootstrap-expect`. The server whose name sorts first proposes
 * a member list, and the cluster exists once all listed servers have agreed. `replica/bootstrap.ts` has the decision
 * logic.
 *
 * - A server stores its agreement durably before it responds to the proposer.
 * - A server that has agreed keeps asking whether the proposal was committed or aborted, until it finds out.
 * - If the proposer crashes before deciding, it aborts the proposal when it restarts.
 */
export class Bootstrapper {
  readonly #deps: BootstrapperDeps;
  readonly #clock: Clock;
  readonly #random: Random;
  readonly #ended = new AbortController();
  #state: BootstrapState = IDLE;
  /** Serializes state changes, because each depends on the previous durable state. */
  #lock: Promise<unknown> = Promise.resolve();
  #running: Promise<void> | undefined;
  #adopting: Promise<void> | undefined;
  #waitsBecause = "";

  private constructor(deps: BootstrapperDeps) {
    this.#deps = deps;
    this.#clock = deps.clock ?? systemClock;
    this.#random = deps.random ?? systemRandom;
  }

  /** Restores the state of the previous run, then starts to handle calls from other servers. */
  static async open(deps: BootstrapperDeps): Promise<Bootstrapper> {
    const bootstrapper = new Bootstrapper(deps);
    const bytes = await deps.store.load().catch((error: unknown) => {
      throw ProglogError.from(error, "STORAGE_FAILED");
    });
    if (bytes !== undefined) bootstrapper.#state = decodeBootstrapState(bytes);
    const state = bootstrapper.#state;
    // If the log was deleted, this server has a new replica id, but the bootstrap file may still hold a proposal from
    // before. Discard a proposal that does not list the current replica, which never agreed to it.
    const isOwn = state.kind === "idle" || isNamed(deps.own, state.proposal);
    if (state.kind === "proposed" || !isOwn) await bootstrapper.#save(IDLE);
    else if (state.kind === "committed") await bootstrapper.#adopt(state.proposal);
    bootstrapper.#registerHandlers();
    return bootstrapper;
  }

  /**
   * Runs `work`, such as joining an existing cluster, unless this server has proposed or agreed to form a new cluster.
   * Resolves with whether `work` ran. The server cannot agree to a proposal while `work` is running, so it cannot end
   * up in two clusters.
   */
  whenFree(work: () => Promise<void>): Promise<boolean> {
    return this.#exclusively(async () => {
      if (this.#state.kind !== "idle") return false;
      await work();
      return true;
    });
  }

  /** Tries to create a cluster until this server belongs to one. */
  begin(): void {
    if (this.#running !== undefined || this.#deps.hasState()) return;
    if (this.#ended.signal.aborted) return;
    if (this.#deps.expect === 0 && this.#state.kind === "idle") return;
    this.#running = this.#run().catch((error: unknown) => {
      if (!(error instanceof ProglogError)) throw error;
      if (!this.#ended.signal.aborted) this.#deps.onFailure(error);
    });
  }

  async close(): Promise<void> {
    this.#ended.abort();
    await this.#running;
    await this.#lock;
    await this.#adopting?.catch(() => undefined);
  }

  async #run(): Promise<void> {
    const { signal } = this.#ended;
    for (;;) {
      await this.#pause();
      if (signal.aborted || this.#deps.hasState()) return;
      if (this.#state.kind === "granted") await this.#askOutcome(this.#state.proposal);
      else await this.#tryToPropose();
    }
  }

  /**
   * Waits before the next bootstrap attempt. Two servers that propose a cluster simultaneously reject each other's
   * proposals, so the delay is randomized to keep them from colliding again.
   */
  #pause(): Promise<void> {
    const { bootstrapPauseMs } = limits;
    const ms = bootstrapPauseMs / 2 + below(this.#random, bootstrapPauseMs);
    return sleep(this.#clock, ms, this.#ended.signal);
  }

  async #tryToPropose(): Promise<void> {
    const { own, expect, seen } = this.#deps;
    const asked = seen();
    const responses = await Promise.all(asked.map((member) => this.#ask(member)));
    const known = responses.filter((response) => response !== undefined);
    const responded = new Set(known.map(({ member }) => member.replicaId));
    // Wait for every known server, because a server that has not responded may already belong to a cluster.
    const open = new Set([...asked, ...seen()].map(({ replicaId }) => replicaId));
    const silent = [...open].filter((replicaId) => !responded.has(replicaId)).length;
    const plan = planBootstrap({ member: own, expect, hasState: false }, known);
    if (plan.kind === "wait") {
      this.#logWaiting(plan.reason);
    } else if (silent > 0) {
      this.#logWaiting(`no response yet from ${silent} of the servers discovered through gossip`);
    } else if (plan.kind === "propose") {
      await this.#propose(plan.members);
    } else {
      this.#logWaiting(
        `${plan.members[0]?.name ?? "another server"} is expected to create the cluster`,
      );
    }
  }

  async #propose(members: readonly ConfigurationMember[]): Promise<void> {
    const { own, observer } = this.#deps;
    const clusterId = newClusterId(this.#random);
    const proposal: Proposal = { clusterId, proposer: own, members };
    // Check `hasState` again before proposing, because an existing cluster may have added this server in the meantime.
    const bound = await this.#change((state) =>
      state.kind === "idle" && !this.#deps.hasState() ? { kind: "proposed", proposal } : state,
    );
    if (bound.kind !== "proposed") return;
    const asked = members.filter(({ replicaId }) => replicaId !== own.replicaId);
    const responses = await Promise.all(asked.map((member) => this.#askGrant(member, proposal)));
    const isAgreed = responses.every(Boolean);
    const decided: BootstrapState = isAgreed ? { kind: "committed", proposal } : IDLE;
    await this.#change(() => decided);
    const names = members.map(({ name }) => name).join(",");
    const event = isAgreed ? "cluster.made" : "cluster.not-agreed";
    observer.log("info", event, { cluster_id: clusterId, members: names });
    if (isAgreed) await this.#adopt(proposal);
    const outcome = encodeOutcome(clusterId, isAgreed ? "committed" : "aborted");
    // This is only an optimization: a server that misses the call asks for the outcome itself.
    await Promise.all(asked.map((member) => this.#call(member, "bootstrapDecide", outcome)));
  }

  async #askGrant(member: ConfigurationMember, proposal: Proposal): Promise<boolean> {
    const response = await this.#call(member, "bootstrapGrant", encodeBootstrap(proposal));
    return response?.[0] === 1;
  }

  /**
   * Asks the proposed members whether the proposal was committed or aborted. "Aborted" is accepted only from the
   * proposer. "Committed" is accepted from any member, because the proposer may have lost its disk after committing.
   */
  async #askOutcome({ proposer, clusterId, members }: Proposal): Promise<void> {
    const id = Buffer.from(clusterId, "hex");
    const others = members.filter(({ replicaId }) => replicaId !== this.#deps.own.replicaId);
    const outcomes = await Promise.all(
      others.map(async (member) => {
        const response = await this.#call(member, "bootstrapOutcome", id);
        const outcome = OUTCOMES[response?.[0] ?? 0] ?? "open";
        const isBinding = outcome === "committed" || member.replicaId === proposer.replicaId;
        return isBinding ? outcome : "open";
      }),
    );
    const outcome = outcomes.find((each) => each !== "open");
    if (outcome === undefined) {
      this.#logWaiting(`${proposer.name} has not yet decided whether to create the cluster`);
    } else {
      await this.#decide(clusterId, outcome);
    }
  }

  async #ask(member: ConfigurationMember): Promise<Waiting | undefined> {
    const response = await this.#call(member, "bootstrapAsk", new Uint8Array(0));
    if (response?.length !== 2) return undefined;
    const [hasState = 0, expect = 0] = response;
    return { member, expect, hasState: hasState === 1 };
  }

  /** Calls a server and resolves with its response, or with undefined if the call fails. */
  async #call(
    to: ConfigurationMember,
    method: Parameters<PeerCalls["call"]>[1],
    payload: Uint8Array,
  ): Promise<Uint8Array | undefined> {
    const timeoutMs =
      method === "bootstrapGrant" ? limits.bootstrapGrantTimeoutMs : limits.bootstrapCallTimeoutMs;
    const options = { timeoutMs, signal: this.#ended.signal };
    try {
      return await this.#deps.calls.call(to, method, payload, options);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      return undefined;
    }
  }

  #registerHandlers(): void {
    const { calls, own, expect, hasState } = this.#deps;
    calls.handle("bootstrapAsk", () => Uint8Array.of(hasState() ? 1 : 0, expect));
    calls.handle("bootstrapGrant", async (payload, caller) => {
      const proposal = decodeProposal(payload);
      const { name, replicaId } = proposal.proposer;
      if (replicaId !== caller.replicaId || name !== caller.name) return Uint8Array.of(0);
      const said = { granted: false };
      await this.#change((before) => {
        const { granted, state } = grant(before, proposal, { ...own, hasState: hasState() });
        said.granted = granted;
        return state;
      });
      return Uint8Array.of(said.granted ? 1 : 0);
    });
    calls.handle("bootstrapDecide", async (payload, caller) => {
      const { clusterId, outcome } = decodeOutcome(payload);
      const state = this.#state;
      // Accept the decision only from the proposer, identified by both name and replica id. A certificate authenticates
      // only the name, and there is no Raft configuration yet that maps names to ids.
      const isProposer =
        state.kind === "granted" &&
        state.proposal.proposer.replicaId === caller.replicaId &&
        state.proposal.proposer.name === caller.name;
      if (isProposer) await this.#decide(clusterId, outcome);
      return new Uint8Array(0);
    });
    calls.handle("bootstrapOutcome", (payload) => {
      const outcome = outcomeOf(this.#state, Buffer.from(payload).toString("hex"));
      return Uint8Array.of(OUTCOMES.indexOf(outcome));
    });
  }

  async #decide(clusterId: string, outcome: Outcome): Promise<void> {
    const state = await this.#change((before) => decide(before, clusterId, outcome));
    if (state.kind === "committed") await this.#adopt(state.proposal);
  }

  #adopt(proposal: Proposal): Promise<void> {
    this.#adopting ??= this.#deps.adopt(proposal).catch((error: unknown) => this.#failed(error));
    return this.#adopting;
  }

  /** Applies `next` to the state. The result is durable when this resolves. */
  #change(next: (state: BootstrapState) => BootstrapState): Promise<BootstrapState> {
    return this.#exclusively(async () => {
      const state = next(this.#state);
      if (state !== this.#state) await this.#save(state);
      return this.#state;
    });
  }

  #exclusively<T>(work: () => Promise<T>): Promise<T> {
    const result = this.#lock.then(work);
    this.#lock = result.catch(() => undefined);
    return result;
  }

  async #save(state: BootstrapState): Promise<void> {
    try {
      await this.#deps.store.save(encodeBootstrap(state));
    } catch (error) {
      // After a failed write, the file may hold either the old or the new state. Stop bootstrapping, because any
      // further message could contradict the state that this server loads after a restart.
      this.#failed(error);
    }
    this.#state = state;
  }

  #failed(error: unknown): never {
    const told = ProglogError.from(error, "STORAGE_FAILED");
    // A full disk is normally a temporary error. Here it is fatal, because the server cannot form a cluster without
    // saving its bootstrap state.
    const failure =
      told.code === "RESOURCE_EXHAUSTED"
        ? new ProglogError("STORAGE_FAILED", told.message, { cause: told })
        : told;
    this.#ended.abort();
    this.#deps.onFailure(failure);
    throw failure;
  }

  /** Logs why bootstrapping is still waiting, unless the reason is the same as last time. */
  #logWaiting(reason: string): void {
    if (reason === this.#waitsBecause) return;
    this.#waitsBecause = reason;
    this.#deps.observer.log("info", "cluster.waits", { reason });
  }
}

function encodeOutcome(clusterId: string, outcome: Outcome): Uint8Array {
  return Buffer.concat([Buffer.from(clusterId, "hex"), Buffer.of(OUTCOMES.indexOf(outcome))]);
}

function decodeOutcome(payload: Uint8Array): { clusterId: string; outcome: Outcome } {
  const bytes = Buffer.from(payload);
  const outcome = OUTCOMES[bytes[16] ?? 0] ?? "open";
  return { clusterId: bytes.subarray(0, 16).toString("hex"), outcome };
}

function isNamed({ replicaId }: ConfigurationMember, { members }: Proposal): boolean {
  return members.some((member) => member.replicaId === replicaId);
}
