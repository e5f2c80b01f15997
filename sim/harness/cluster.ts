import {
  below,
  chance,
  membersOf,
  NO_MEMBERS,
  ProglogError,
  type Random,
} from "../../src/base/index.ts";
import type { ReplicaStatus } from "../../src/cluster/replica/index.ts";
import { LogStart, Watch, type StateFacts, type Violation } from "../checkers/index.ts";
import { violationOf } from "../outcome.ts";
import { drawSwarm, type Links, type Swarm, type World } from "../world/index.ts";
import type { Machine, Site } from "./machine.ts";

const RESTART_MS = 500;
/** An init system kills a process that does not stop within this time. */
const STOP_MS = 10_000;
/** The state of a replica before the first observation. */
const UNKNOWN: StateFacts = { role: "follower", term: 0, vote: 0, commit: 0, voters: [] };
const NO_FAULTS: Swarm["network"] = {
  delayMsMin: 0.5,
  delayMsMean: 1,
  lossChance: 0,
  duplicateChance: 0,
  ordered: true,
};

interface Seen extends Pick<ReplicaStatus, "role" | "term" | "commitIndex"> {
  readonly vote: number;
}

/** Machines on one network, their faults, and the checkers that watch them. */
export abstract class Cluster<M extends Machine = Machine> implements Site {
  readonly world: World;
  readonly swarm: Swarm;
  readonly machines: M[] = [];
  abstract readonly network: Links;
  readonly violations: Violation[] = [];
  /** How often each kind of event has happened. */
  readonly counts: Record<string, number> = {};
  readonly watch: Watch;
  readonly logStart: LogStart;
  /** After the faults have ended, all members must agree within this time. */
  readonly settleMs: number = 30_000;
  addedSyncMs: () => number = () => 0;
  protected readonly random: Random;
  /** The state of each machine at the last observation. */
  readonly #seen: Map<M, Seen> = new Map();
  #faultsEnded = false;

  constructor(world: World, swarm: Swarm = drawSwarm(world.random("swarm"))) {
    this.world = world;
    this.swarm = swarm;
    this.random = world.random("cluster");
    this.watch = new Watch(this.report, (id) => {
      return this.machines.find(({ replicaId }) => replicaId === id)?.durableLog;
    });
    this.logStart = new LogStart(this.report);
  }

  readonly report = (rule: string, message: string): void => {
    this.violations.push({ rule, message });
  };

  get haveFaultsEnded(): boolean {
    return this.#faultsEnded;
  }

  /** Whether members that do not agree at the end of a run are a violation. */
  get mustSettle(): boolean {
    return true;
  }

  /** The replica that leads in the latest term. */
  leader(): M | undefined {
    let leader: M | undefined;
    for (const machine of this.machines) {
      const { status } = machine;
      if (status?.role !== "leader") continue;
      if (status.term > (leader?.status?.term ?? 0)) leader = machine;
    }
    return leader;
  }

  /** The machines whose replicas take part, by the configuration of the leader. */
  members(): M[] {
    const members = membersOf(this.leader()?.status?.configuration ?? NO_MEMBERS);
    const ids = new Set(members.map(({ replicaId }) => replicaId));
    return this.machines.filter(({ replicaId }) => ids.has(replicaId));
  }

  /** One replica leads, and all members have the whole log. */
  hasConverged(): boolean {
    const leader = this.leader()?.status;
    if (leader === undefined || leader.configuration.votersOutgoing.length > 0) return false;
    return this.members().every(({ status, isWhole }) => {
      if (status === undefined || status.damaged || !isWhole) return false;
      return status.commitIndex === leader.lastIndex && status.term === leader.term;
    });
  }

  describe(): string {
    const lines = this.machines.map(({ name, replicaId, status, isUp, isWhole }) => {
      const head = `${name} (${replicaId})`;
      if (status === undefined) return `${head} ${isUp ? "starting" : "down"}`;
      const { role, term, commitIndex, lastIndex, damaged, configuration } = status;
      const members = membersOf(configuration).map((member) => member.name);
      const state = damaged ? " damaged" : isWhole ? "" : " incomplete";
      return `${head} ${role} term ${term} commit ${commitIndex} of ${lastIndex}${state}, members ${members.join()}`;
    });
    return lines.join("; ");
  }

  /** Reports changed machines to the checkers; called after every event. */
  observe(): void {
    for (const machine of this.machines) {
      if (!machine.process.isTouched) continue;
      machine.process.isTouched = false;
      this.look(machine);
    }
  }

  look(machine: M): void {
    const { status, vote, replicaId } = machine;
    if (status === undefined) return;
    const { role, term, commitIndex } = status;
    const seen = this.#seen.get(machine);
    if (machine.coreRestarted) {
      // As after a crash, it may lose a term that it has not sent to another replica.
      machine.coreRestarted = false;
      this.watch.restarted(replicaId, { ...UNKNOWN, commit: seen?.commitIndex ?? 0 });
    }
    if (machine.givesUp && commitIndex < (seen?.commitIndex ?? 0)) {
      machine.givesUp = false;
      this.watch.restarted(replicaId, UNKNOWN);
    }
    const isSame = seen?.role === role && seen.term === term && seen.vote === vote;
    if (isSame && seen.commitIndex === commitIndex) return;
    this.#seen.set(machine, { role, term, vote, commitIndex });
    this.world.note(role, machine.number, term, commitIndex);
    this.changed(machine, status);
  }

  protected changed(machine: M, status: ReplicaStatus): void {
    const { served, replicaId } = machine;
    if (served !== undefined && !machine.wasDamaged) {
      this.logStart.observed(replicaId, served.lowestOffset, served.highWatermark);
    }
    this.watch.observed(replicaId, machine.stateFacts(status), machine.logFacts(status));
  }

  // Faults.

  crash(machine: M, how: "kill" | "power"): void {
    machine.crash(how);
  }

  /** Shuts a running machine down gracefully. It restarts by itself. */
  stop(machine: M): void {
    if (machine.served === undefined || machine.isStopping) return;
    this.world.note("stop", machine.number);
    machine.isStopping = true;
    const { life } = machine.process;
    const mustComplete = this.#faultsEnded;
    const exit = (): void => {
      if (machine.process.life === life) this.exited(machine);
    };
    machine.run(() => {
      machine.shutDown().then(exit, (error: unknown) => {
        if (error instanceof ProglogError) exit();
        else this.violations.push(violationOf(error));
      });
    });
    this.world.after(STOP_MS, () => {
      if (mustComplete && machine.process.life === life) {
        this.report("I11", `${machine.name} does not shut down within ${STOP_MS} ms`);
      }
      exit();
    });
  }

  restart(machine: M): void {
    if (machine.isUp) return;
    // The new life learns the commit index again; the checkers keep the votes of the earlier one.
    this.watch.restarted(machine.replicaId, UNKNOWN);
    this.logStart.restarted(machine.replicaId);
    this.#seen.delete(machine);
    machine.start();
  }

  restartLater(machine: M, ms: number): void {
    this.world.after(ms, () => this.restart(machine));
  }

  /** Crashes a machine and damages its disk, if that is allowed; returns whether it did. */
  damage(machine: M, random: Random): boolean {
    if (!this.mayLoseDisk(machine)) return false;
    if (machine.isUp) machine.crash(chance(random, 0.5) ? "kill" : "power");
    const what = machine.damage(random);
    if (what !== undefined) this.noteDamage(machine, what);
    return true;
  }

  noteDamage(machine: M, what: string): void {
    machine.wasDamaged = true;
    this.watch.wiped(machine.replicaId);
    this.world.note(what, machine.number);
  }

  /** Blocks all links between a machine and the others. */
  isolate(machine: M): void {
    for (const { number } of this.machines) {
      if (number === machine.number) continue;
      this.network.block(machine.number, number);
      this.network.block(number, machine.number);
    }
  }

  abstract transferLeadership(random: Random): void;
  abstract changeMembership(random: Random): void;

  /** Ends all faults of the network and the disks. */
  endFaults(): void {
    this.#faultsEnded = true;
    this.network.options = NO_FAULTS;
    for (const machine of this.machines) machine.limitDisk(Infinity);
  }

  // Called by the machines.

  count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1;
  }

  syncMs(): number {
    const mean = this.#faultsEnded ? 1 : this.swarm.syncMsMean;
    const share = 0.25 + below(this.random, 1 << 16) / (1 << 16);
    return mean * (share + (chance(this.random, 0.05) ? 4 : 0));
  }

  exited(machine: M, error?: ProglogError): void {
    if (!machine.isUp) return;
    this.world.note(`exit ${error?.code ?? ""}`, machine.number);
    machine.crash("kill");
    this.restartLater(machine, RESTART_MS);
  }

  /** A process that cannot start because of its disk stops; any other reason is a violation. */
  startFailed(machine: M, error: unknown): void {
    const code = error instanceof ProglogError ? error.code : undefined;
    if (code === "STORAGE_FAILED" || code === "RESOURCE_EXHAUSTED") this.exited(machine);
    else this.violations.push(violationOf(error));
  }

  /** Loss and damage of disks are tolerated at a minority of the voters only. */
  abstract mayLoseDisk(machine: M): boolean;
}
