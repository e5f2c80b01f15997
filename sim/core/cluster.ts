import {
  below,
  chance,
  ENTRY_TYPE,
  soleVoter,
  type Configuration,
  type Random,
} from "../../src/base/index.ts";
import type { ConfigurationChange, Entry, Message, Raft } from "../../src/cluster/raft/index.ts";
import type { LogFacts, StateFacts } from "../checkers/index.ts";
import { Cluster, Machine, stateOf, type Site } from "../harness/index.ts";
import { Network, type Swarm, type World } from "../world/index.ts";
import { CoreReplica, memberOf, type Surroundings } from "./replica.ts";
import { SimulatedStorage } from "./storage.ts";

/** Spare machines, added one after the other during a run. */
const SPARES = 6;
/** After this time, the sender of a snapshot learns whether it arrived. */
const SNAPSHOT_MS = 1_000;

/** A machine whose disk is simulated as a list of entries, without the code of the log. */
class CoreMachine extends Machine {
  readonly storage: SimulatedStorage;
  replica: CoreReplica | undefined;
  readonly #around: (machine: CoreMachine) => Surroundings;

  constructor(
    site: Site,
    number: number,
    configuration: Configuration | undefined,
    around: (machine: CoreMachine) => Surroundings,
  ) {
    super(site, number);
    this.storage = new SimulatedStorage(configuration);
    this.#around = around;
  }

  override get status(): Raft | undefined {
    return this.replica?.raft;
  }

  override get vote(): number {
    return this.replica?.raft.vote ?? 0;
  }

  override get served(): CoreReplica | undefined {
    return this.replica;
  }

  override get isWhole(): boolean {
    return this.replica?.applied === this.replica?.raft.commitIndex;
  }

  override get durableLog(): LogFacts {
    const { facts, damaged } = this.storage;
    // Entries that a damaged replica acknowledged before the damage still count for "durable on a
    // majority".
    return damaged ? { ...facts, firstIndex: Infinity, durableIndex: Infinity } : facts;
  }

  override crash(): void {
    this.process.end();
    this.replica = undefined;
    this.storage.crash(this.random);
  }

  override damage(random: Random): string {
    this.storage.damage(random);
    return "damage";
  }

  /** A failed fsync ends the process. */
  override failDisk(): void {
    this.site.exited(this);
  }

  override limitDisk(): void {
    // Full disks concern the log, not the core.
  }

  override writeBack(): void {
    // A crash decides which of the written entries are durable.
  }

  /** The voters come from the applied configuration on disk, not from the core. */
  override stateFacts({ role, term, commitIndex }: Raft): StateFacts {
    const { configuration } = this.storage.initialState();
    return stateOf({ role, term, commitIndex, configuration }, this.vote);
  }

  override logFacts(): LogFacts {
    return this.replica?.logFacts() ?? this.storage.facts;
  }

  protected override open(): Promise<void> {
    this.replica = new CoreReplica(this.#around(this));
    return Promise.resolve();
  }
}

/** The core of Raft on simulated disks, connected by a simulated network. */
export class CoreCluster extends Cluster<CoreMachine> {
  override readonly network: Network<Message>;
  /** Snapshots that arrived, until their senders are informed. */
  readonly #delivered: Set<Message> = new Set();
  #sparesLeft = SPARES;

  constructor(world: World, replicas: number, swarm?: Swarm) {
    super(world, swarm);
    this.network = new Network(
      world,
      this.swarm.network,
      (_, to, message) => this.#deliver(to, message),
      (at, other) => this.#at(at, ({ raft }) => raft.reportUnreachable(other)),
    );
    const options = {
      tiny: this.swarm.tiny,
      asynchronousStorage: chance(this.random, 0.6),
      forwardProposals: chance(this.random, 0.5),
    };
    this.#around = (machine) => ({
      id: machine.number,
      storage: machine.storage,
      options,
      watch: this.watch,
      clock: machine.process.clock,
      random: world.random(`replica ${machine.number} life ${machine.process.life}`),
      send: (message) => this.#send(machine.number, message),
      leadersLog: (id, term) => {
        const leader = this.machines[id - 1]?.replica;
        const isLeading = leader?.raft.role === "leader" && leader.raft.term === term;
        return isLeading ? leader.logFacts() : undefined;
      },
      syncMs: () => this.syncMs(),
      changed: () => this.look(machine),
    });
    const voters = Array.from({ length: replicas }, (_, i) => memberOf(i + 1));
    const configuration = { ...soleVoter(memberOf(1)), voters };
    for (let i = 0; i < replicas; i++) this.#add(configuration);
  }

  readonly #around: (machine: CoreMachine) => Surroundings;

  override transferLeadership(random: Random): void {
    const [from, to] = [0, 0].map(() => 1 + below(random, this.machines.length)) as [
      number,
      number,
    ];
    this.#at(from, ({ raft }) => raft.transferLeadership(to));
  }

  override changeMembership(random: Random): void {
    const leader = this.leader();
    // With fewer voters, the damaged ones could be a majority.
    const isDamaged = this.machines.some(({ storage }) => storage.damaged);
    if (leader?.replica === undefined || isDamaged) return;
    const change = this.#drawChange(random, leader.replica.raft.configuration);
    if (change !== undefined) leader.run(() => leader.replica?.change(change));
  }

  #drawChange(random: Random, now: Configuration): ConfigurationChange | undefined {
    const transition = chance(random, 0.5) ? "auto" : "implicit";
    const voter = now.voters[below(random, now.voters.length)];
    const learner = now.learners[0];
    const operations: ConfigurationChange["operations"][number][] = [];
    if (learner !== undefined && chance(random, 0.7)) {
      operations.push({ kind: "addVoter", member: learner });
    } else if (this.#sparesLeft > 0) {
      this.#sparesLeft -= 1;
      operations.push({ kind: "addLearner", member: memberOf(this.#add(undefined)) });
    }
    if (voter !== undefined && now.voters.length > 2 && chance(random, 0.5)) {
      const kind = chance(random, 0.3) ? "addLearner" : "remove";
      operations.push({ kind, member: voter });
    }
    return operations.length === 0 ? undefined : { version: 2, transition, operations };
  }

  /** During a change of members, the majority that the damage counts against is not defined. */
  override mayLoseDisk({ number, storage }: CoreMachine): boolean {
    const newest = this.#newest();
    if (newest === undefined || newest.raft.configuration.votersOutgoing.length > 0) return false;
    const isChange = ({ type }: Entry): boolean => type === ENTRY_TYPE.configuration;
    const from = newest.applied + 1;
    const isChanging = this.machines.some((each) => {
      const entries = [
        ...each.storage.entriesFrom(from),
        ...(each.replica?.entriesFrom(from) ?? []),
      ];
      return entries.some(isChange);
    });
    const { voters } = newest.raft.configuration;
    const damaged = this.machines.filter((each) => each.storage.damaged).length;
    const isVoter = voters.some(({ replicaId }) => replicaId === number);
    const isMinority = damaged + 1 <= Math.floor((voters.length - 1) / 2);
    return !isChanging && isVoter && !storage.damaged && isMinority;
  }

  /** The running replica that has applied the most entries. */
  #newest(): CoreReplica | undefined {
    const running = this.machines.flatMap(({ replica }) => replica ?? []);
    return running.toSorted((a, b) => b.applied - a.applied)[0];
  }

  /** Adds a machine; without a configuration it has an empty disk. */
  #add(configuration: Configuration | undefined): number {
    const number = this.machines.length + 1;
    const machine = new CoreMachine(this, number, configuration, this.#around);
    this.machines.push(machine);
    this.restart(machine);
    return number;
  }

  #at(number: number, action: (replica: CoreReplica) => void): void {
    const machine = this.machines[number - 1];
    machine?.run(() => {
      if (machine.replica === undefined) return;
      action(machine.replica);
      machine.replica.work();
    });
  }

  #send(from: number, message: Message): void {
    // A forwarded proposal that arrives twice would store two records.
    this.network.send(from, message.to, message, message.kind === "propose");
    if (message.kind !== "installSnapshot") return;
    this.world.after(SNAPSHOT_MS, () => {
      const isDelivered = this.#delivered.delete(message);
      this.#at(from, ({ raft }) => raft.reportSnapshot(message.to, isDelivered));
    });
  }

  #deliver(to: number, message: Message): void {
    this.#at(to, ({ raft }) => {
      this.world.note(message.kind, message.from, to, message.term);
      if (message.kind === "installSnapshot") this.#delivered.add(message);
      raft.step(message);
    });
  }
}
