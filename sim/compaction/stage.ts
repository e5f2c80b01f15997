import { below, chance, ProglogError, type Fields, type Random } from "../../src/base/index.ts";
import type { PeerMessage } from "../../src/cluster/replica/index.ts";
import type { Report } from "../checkers/index.ts";
import { ReplicaCluster } from "../replica/cluster.ts";
import type { Companion, ReplicaMachine } from "../replica/machine.ts";
import type { World } from "../world/index.ts";
import { factsOf, type EntryFacts } from "./entries.ts";
import { Ledger } from "./ledger.ts";
import type { Mixture } from "./mixture.ts";
import { Server, type Served } from "./server.ts";

const CALL_TIMEOUT_MS = 600;
/** A disk is full or fails, or a limit is reached. */
const STOP_CODES: readonly string[] = ["RESOURCE_EXHAUSTED", "STORAGE_FAILED"];

/** What the parts of a run share: the servers, and the ledger that follows their log. */
export class Stage {
  readonly world: World;
  readonly mixture: Mixture;
  readonly cluster: ReplicaCluster;
  readonly servers: Server[] = [];
  readonly ledger: Ledger;
  readonly report: Report;
  readonly counts: Record<string, number> = {};
  /** Clients write, and faults happen. */
  isStormy = false;
  /** A leader sends an entry for the first time. It may never be committed. */
  onEntry: ((facts: EntryFacts) => void) | undefined;
  readonly #random: Random;

  constructor(
    world: World,
    replicas: number,
    mixture: Mixture,
    tierOf?: (machine: ReplicaMachine) => Companion,
  ) {
    this.world = world;
    this.mixture = mixture;
    this.#random = world.random("compaction");
    this.cluster = new ReplicaCluster(world, replicas, mixture.swarm, (machine) => {
      const server = new Server(machine, mixture, tierOf?.(machine));
      machine.logged = (_, event, fields) => this.#logged(machine, event, fields ?? {});
      this.servers.push(server);
      return server;
    });
    this.cluster.logStart.ordered(Infinity);
    this.report = this.cluster.report;
    this.ledger = new Ledger(mixture, this.report, (name) => this.count(name));
    this.cluster.onSend = (envelope) => this.#sent(envelope);
  }

  get leader(): Server | undefined {
    const machine = this.cluster.leader();
    return machine && this.servers[machine.number - 1];
  }

  get anyServer(): Server {
    return this.servers[this.below(this.servers.length)] as Server;
  }

  /** Brings the ledger up to what any replica knows to be committed. */
  follow(): void {
    for (const { status } of this.cluster.machines) {
      if (status !== undefined) this.ledger.committed(status.commitIndex, status.term);
    }
  }

  /** Undefined if there is no answer in time. Any `ProglogError` but `INTERNAL` is an allowed one. */
  ask<T>(
    server: Server | undefined,
    work: (served: Served) => Promise<T>,
    timeoutMs = CALL_TIMEOUT_MS,
  ): Promise<T | undefined> {
    if (server === undefined) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const cancel = this.world.after(timeoutMs, () => resolve(undefined));
      void server
        .call(work)
        .then(resolve, (error: unknown) => {
          resolve(undefined);
          worldsError(error);
        })
        .finally(cancel);
    });
  }

  atLeader<T>(work: (served: Served) => Promise<T>): Promise<T | undefined> {
    return this.ask(this.leader, work);
  }

  /** At a mean rate per minute, until the storm ends. */
  every(perMinute: number, action: () => void): void {
    const stop = this.world.every(this.#random, perMinute, () => {
      if (this.isStormy) action();
      else stop();
    });
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.after(ms, resolve));
  }

  pick<T>(...of: readonly [T, ...T[]]): T {
    return of[this.below(of.length)] as T;
  }

  below(end: number): number {
    return below(this.#random, end);
  }

  chance(of: number): boolean {
    return chance(this.#random, of);
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }

  #sent(envelope: PeerMessage): void {
    if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return;
    let { previousTerm } = envelope.message;
    for (const entry of envelope.message.entries) {
      const { index, term } = entry;
      this.ledger.sent({ index, term, previousTerm }, () => {
        const facts = factsOf(entry);
        if (facts !== undefined) this.onEntry?.(facts);
        return facts;
      });
      previousTerm = term;
    }
  }

  /** The compactor only logs its errors, so that they do not end the server. */
  #logged({ name, number, wasDamaged }: ReplicaMachine, event: string, fields: Fields): void {
    if (Number(fields["passes"]) > 1) this.count("switchesAfterSeveralPasses");
    if (event !== "compaction.stopped") return;
    this.count("stoppedRounds");
    const code = String(fields["code"]);
    if (STOP_CODES.includes(code) || (wasDamaged && code === "DATA_LOSS")) return;
    // The store with its cold records is down.
    if (code === "UNAVAILABLE" && this.servers[number - 1]?.tier !== undefined) return;
    this.report("L7", `a round of ${name} stops with ${code}: ${String(fields["reason"])}`);
  }
}

/** Throws anything but an error that a client must expect. */
export function worldsError(error: unknown): ProglogError {
  if (!(error instanceof ProglogError)) throw error;
  if (error.code === "INTERNAL") throw error.cause instanceof Error ? error.cause : error;
  return error;
}
