import { below, chance, NO_MEMBERS, ProglogError, type Random } from "../../src/base/index.ts";
import { ProducerTable } from "../../src/cluster/replica/index.ts";
import type { PeerMessage, Replica, ReplicaStatus } from "../../src/cluster/replica/index.ts";
import { TopicTable } from "../../src/storage/log/index.ts";
import { describeTopics, TopicLog } from "../checkers/index.ts";
import type { DiskCall } from "../disk/faults.ts";
import { Cluster } from "../harness/index.ts";
import { Network, type Swarm, type World } from "../world/index.ts";
import { ContentDigests } from "./content.ts";
import { FullLog } from "./full-log.ts";
import { type Companion, digestOf, ReplicaMachine } from "./machine.ts";
import { watchEntries, watchMessage, watchTopics } from "./wire.ts";

const SPARES = 4;
/** Reading a disk is slow, so one acknowledgement in this number is compared with the disk. */
const ACKNOWLEDGEMENTS_PER_READ = 8;
const OPERATOR_PAUSE_MS = 300;
/** The temporary name of a segment's new file, with its purpose. */
const NEW_SEGMENT = /\.log\.(\w+)\.tmp$/;

/** The addresses of a message. */
export interface Addressed {
  readonly from: number;
  readonly to: number;
  readonly kind: string;
}

/** Whole replicas, each with its log on a disk, connected by a simulated network. */
export class ReplicaCluster extends Cluster<ReplicaMachine> {
  override readonly network: Network<PeerMessage>;
  /** Lets a script decide which messages are lost. */
  isLost: ((message: Addressed, envelope: PeerMessage) => boolean) | undefined;
  /** For further checkers: each message, and each change of a replica's role, term or commit index. */
  onSend: ((envelope: PeerMessage) => void) | undefined;
  onChange: ((machine: ReplicaMachine) => void) | undefined;
  /** Watches the topics; undefined in runs without them. */
  readonly topicLog: TopicLog | undefined;
  readonly fullLog: FullLog = new FullLog(this.report);
  readonly #digests = new ContentDigests();
  /** The number of replicas at the start. */
  readonly #replicas: number;
  readonly #companionOf: ((machine: ReplicaMachine) => Companion) | undefined;
  /** The number of voters after the last completed membership change. */
  #voterCount: number;
  #lastId: number;
  #sparesLeft = SPARES;
  #isChanging = false;

  constructor(
    world: World,
    replicas: number,
    swarm?: Swarm,
    companionOf?: (machine: ReplicaMachine) => Companion,
  ) {
    super(world, swarm);
    this.#companionOf = companionOf;
    this.#replicas = replicas;
    this.#voterCount = replicas;
    this.#lastId = replicas;
    this.topicLog = this.swarm.topics ? new TopicLog(this.report) : undefined;
    if (this.topicLog !== undefined) this.#replayInto(this.topicLog);
    this.network = new Network(
      world,
      this.swarm.network,
      (_, to, message) => this.#deliver(this.machines[to - 1], message),
      (at, other) => {
        const machine = this.machines[at - 1];
        const { replicaId = 0 } = this.machines[other - 1] ?? {};
        machine?.run(() => machine.replica?.consensus.unreachable(replicaId));
      },
    );
    const voters = Array.from({ length: replicas }, (_, i) => {
      return { replicaId: i + 1, name: `r${i + 1}` };
    });
    for (let i = 0; i < replicas; i++) this.#add({ ...NO_MEMBERS, voters });
  }

  /** Delivers a message that was held back, without the network. */
  hand(message: PeerMessage): void {
    const to = this.machines.find(({ replicaId }) => replicaId === message.to);
    this.#deliver(to, message);
  }

  override hasConverged(): boolean {
    return !this.#isChanging && super.hasConverged();
  }

  override transferLeadership(random: Random): void {
    const to = this.machines[below(random, this.machines.length)] as ReplicaMachine;
    const leader = this.leader();
    leader?.run(() => {
      try {
        leader.replica?.consensus.transferLeadership(to.replicaId);
      } catch (error) {
        // A replica that is no longer a member refuses it.
        if (!(error instanceof ProglogError)) throw error;
      }
    }, true);
  }

  /** Adds a machine, removes one, or replaces the disk of one. */
  override changeMembership(random: Random): void {
    const voters = this.leader()?.status?.configuration.voters ?? [];
    const victim = voters[below(random, Math.max(1, voters.length))];
    if (this.#isChanging || victim === undefined) return;
    const { replicaId } = victim;
    const draw = below(random, 3);
    if (draw === 0 && this.#sparesLeft > 0) {
      this.#sparesLeft -= 1;
      this.#join(this.#add(NO_MEMBERS));
    } else if (draw === 1 && voters.length > 3 && !this.machines.some((m) => m.wasDamaged)) {
      this.#change(
        (ids) => !ids.includes(replicaId),
        (members) => members.remove(replicaId),
      );
    } else {
      const machine = this.machines.find((each) => each.replicaId === replicaId);
      if (machine === undefined || !this.mayLoseDisk(machine)) return;
      this.world.note("replaced disk", machine.number);
      this.replace(machine);
    }
  }

  /** Gives a machine an empty disk. It joins again as another replica. */
  replace(machine: ReplicaMachine): void {
    machine.wasDamaged = true;
    if (machine.isUp) machine.crash("power");
    machine.replaceDisk(++this.#lastId);
    this.restartLater(machine, 1_000);
    this.#join(machine);
  }

  override mayLoseDisk(machine: ReplicaMachine): boolean {
    const damaged = this.machines.filter(({ wasDamaged }) => wasDamaged).length;
    // A removal lowers the fault limit: four voters have no quorum after the loss of two disks.
    const voterCount = Math.min(this.#replicas, this.#voterCount);
    const isMinority = damaged + 1 <= Math.floor((voterCount - 1) / 2);
    return !machine.wasDamaged && isMinority && !this.#isChanging;
  }

  protected override changed(machine: ReplicaMachine, status: ReplicaStatus): void {
    super.changed(machine, status);
    this.fullLog.committed(status.commitIndex, status.term);
    this.onChange?.(machine);
    const { replica, log, isWhole, replicaId } = machine;
    // The table of a damaged log is incomplete until the log is repaired.
    if (this.topicLog === undefined || !replica || !log || status.damaged || !isWhole) return;
    const served = new Map([...replica.topicTable.all].map((topic) => [topic.id, topic]));
    this.topicLog.served(replicaId, machine.topicsIndex, describeTopics(served));
    if (log.truncation.isRunning) return;
    this.topicLog.state(`replica ${replicaId}`, log.lastIndex, log.lastTerm, machine.stateDigest);
  }

  /** T4: a server that has got its state with a piece or from a `.side` file must agree with a replay too. */
  #replayInto(topicLog: TopicLog): void {
    const topics = new TopicTable();
    const producers = new ProducerTable();
    this.fullLog.onCommitted = (entry) => {
      topics.apply(entry);
      producers.apply(entry);
      topicLog.state(
        "a replay of all entries",
        entry.index,
        entry.term,
        digestOf(topics, producers),
      );
    };
  }

  #checkNewSegment({ name, disk }: ReplicaMachine, { kind, path }: DiskCall): void {
    const purpose = kind === "rename" ? NEW_SEGMENT.exec(path)?.[1] : undefined;
    // A single replica sends no entries, so they are not known.
    if (purpose === undefined || this.#replicas === 1 || !disk.medium.has(path)) return;
    const skips = this.fullLog.checkFile(`a ${purpose} of ${name}`, disk.medium.bytes(path));
    const counter = purpose === "merge" || purpose === "piece" ? `${purpose}s` : "otherSparseFiles";
    if (skips > 0) this.count(counter);
  }

  #add(initial: ConstructorParameters<typeof ReplicaMachine>[2]): ReplicaMachine {
    const number = this.machines.length + 1;
    const machine = new ReplicaMachine(this, number, initial, (from, message) =>
      this.#send(from, message),
    );
    if (initial === NO_MEMBERS) machine.replicaId = ++this.#lastId;
    machine.diskWatchers.add((call) => this.#checkNewSegment(machine, call));
    machine.companion = this.#companionOf?.(machine);
    this.machines.push(machine);
    this.restart(machine);
    return machine;
  }

  /** A machine with an empty log becomes a voter and replaces an earlier replica with its name. */
  #join({ replicaId, name }: ReplicaMachine): void {
    this.#change(
      (ids) => ids.includes(replicaId),
      async (members) => {
        await members.addLearner({ replicaId, name });
        await members.promote(replicaId);
      },
    );
  }

  /** Repeats a request to the leader until the voters are as requested. */
  #change(
    isDone: (voterIds: readonly number[]) => boolean,
    request: (members: Replica["members"]) => Promise<void>,
  ): void {
    this.#isChanging = true;
    this.world.after(OPERATOR_PAUSE_MS, () => {
      const leader = this.leader();
      leader?.run(() => {
        const { replica } = leader;
        if (replica === undefined) return;
        const { voters, votersOutgoing } = replica.status.configuration;
        const isSettled = votersOutgoing.length === 0;
        if (isSettled && isDone(voters.map((voter) => voter.replicaId))) {
          this.#voterCount = voters.length;
          this.#isChanging = false;
        } else if (isSettled) {
          request(replica.members).catch((error: unknown) => {
            if (!(error instanceof ProglogError)) throw error;
          });
        }
      }, true);
      if (this.#isChanging) this.#change(isDone, request);
    });
  }

  #send(from: ReplicaMachine, message: PeerMessage): void {
    const to = this.machines.find(({ replicaId }) => replicaId === message.to);
    if (to === undefined) return;
    const disk = {
      last: () =>
        chance(this.random, 1 / ACKNOWLEDGEMENTS_PER_READ) ? from.lastDurable() : undefined,
      vote: () => from.durableVote(),
    };
    watchMessage(this.watch, message, disk, this.#digests);
    const kind = message.kind === "raft" ? message.message.kind : message.kind;
    if (this.topicLog !== undefined) watchTopics(this.topicLog, message);
    watchEntries(this.fullLog, message);
    this.onSend?.(message);
    const outside = { from: message.from, to: message.to, kind };
    if (this.isLost?.(outside, message) === true) return;
    this.network.send(from.number, to.number, message);
  }

  #deliver(machine: ReplicaMachine | undefined, message: PeerMessage): void {
    if (machine?.replicaId !== message.to) return;
    const { kind, term } = message.kind === "raft" ? message.message : { ...message, term: 0 };
    machine.run(() => {
      this.world.note(kind, message.from, message.to, term);
      machine.replica?.consensus.receive(message);
    });
  }
}
