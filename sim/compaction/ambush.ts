import type { Entry, TopicPartition } from "../../src/base/index.ts";
import type { PeerMessage } from "../../src/cluster/replica/index.ts";
import type { ReplicaMachine } from "../replica/machine.ts";
import type { Operator } from "./operator.ts";
import type { Readers } from "./readers.ts";
import type { Stage } from "./stage.ts";
import { MIXED, STATE } from "./writers.ts";

/** Messages with more entries are those of a catch-up. */
const CATCH_UP_ENTRIES_MIN = 12;
const DOWN_MS_MAX = 900;

/** A round takes milliseconds, so faults at random moments rarely hit one. These aim at its entries. */
export class Ambush {
  readonly #stage: Stage;
  readonly #operator: Operator;
  readonly #readers: Readers;

  constructor(stage: Stage, operator: Operator, readers: Readers) {
    this.#stage = stage;
    this.#operator = operator;
    this.#readers = readers;
  }

  start(): void {
    const stage = this.#stage;
    const { ambushShare, stragglers } = stage.mixture;
    stage.onEntry = (facts) => {
      if (facts.kind !== "begin" && facts.kind !== "switch") return;
      if (!stage.isStormy) return;
      const target = stage.ledger.partition(facts)?.topic === STATE.topic ? STATE : MIXED;
      const soon = (action: () => void) =>
        stage.world.after(stage.pick(0, stage.below(30)), action);
      if (stage.chance(ambushShare)) soon(() => this.#strike(facts.kind, target));
      if (facts.kind === "switch") soon(() => void this.#readers.readOnce(stage.anyServer, target));
    };
    stage.cluster.isLost = (_, envelope) => stage.isStormy && this.#cut(envelope);
    stage.every(stragglers, () => void this.leaveBehind(500 + stage.below(1_500)));
  }

  /**
   * Stops a follower while the others compact and give back space. They restart too, so that it gets the
   * entries from their disks, without the dropped records.
   */
  async leaveBehind(ms: number): Promise<void> {
    const stage = this.#stage;
    const { cluster, servers } = stage;
    const straggler = servers.find((each) => each !== stage.leader && each.machine.isUp);
    if (straggler === undefined) return;
    stage.world.note("left behind", straggler.machine.number);
    cluster.crash(straggler.machine, "kill");
    await stage.sleep(ms);
    if (stage.isStormy && stage.chance(0.5)) await this.#operator.moveLogStart();
    await Promise.all(servers.map((each) => this.#operator.reclaim(each)));
    if (!stage.isStormy) return;
    for (const { machine } of servers) this.#kill(machine, 0);
  }

  #strike(kind: string, target: TopicPartition): void {
    const stage = this.#stage;
    const { cluster, world } = stage;
    const leader = cluster.leader();
    if (!stage.isStormy || leader === undefined) return;
    const downMs = stage.below(DOWN_MS_MAX);
    const faults = {
      crash: () => this.#kill(leader, downMs),
      isolation: () => {
        cluster.isolate(leader);
        world.after(downMs, () => cluster.network.healAll());
      },
      pause: () => leader.process.pause(downMs),
      fullDisk: () => {
        const { machine } = stage.chance(0.5) ? stage.anyServer : { machine: leader };
        machine.limitDisk(stage.below(3) * 4_096);
        world.after(downMs, () => machine.limitDisk(Infinity));
      },
      erasure: () => void this.#operator.erase(target),
      removal: () => void this.#operator.remove(),
      settings: () => void this.#operator.changeSettings(target),
    };
    const names = Object.keys(faults) as [keyof typeof faults];
    const name = stage.pick(...names, "erasure");
    world.note(`${name} at ${kind}`, leader.number);
    stage.count("faultsInRounds");
    faults[name]();
  }

  #kill(machine: ReplicaMachine, downMs: number): void {
    const { cluster } = this.#stage;
    if (machine.isUp) cluster.crash(machine, this.#stage.pick("kill", "power"));
    cluster.restartLater(machine, downMs);
  }

  /** Returns whether it has sent a shorter message in place of this one. */
  #cut(envelope: PeerMessage): boolean {
    const stage = this.#stage;
    const front = shortened(envelope, ({ length }) =>
      length >= CATCH_UP_ENTRIES_MIN && stage.chance(stage.mixture.cutShare)
        ? 1 + stage.below(length)
        : -1,
    );
    if (front === undefined) return false;
    const { machines, network } = stage.cluster;
    const numberOf = (id: number): number =>
      machines.find(({ replicaId }) => replicaId === id)?.number ?? 0;
    network.send(numberOf(front.from), numberOf(front.to), front);
    return true;
  }
}

/**
 * A message with only its first entries, as if it had reached its limit of bytes. Undefined for other kinds
 * of messages, and if the count is negative.
 */
export function shortened(
  envelope: PeerMessage,
  countOf: (entries: readonly Entry[]) => number,
): PeerMessage | undefined {
  if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return undefined;
  const { message } = envelope;
  const count = countOf(message.entries);
  if (count < 0) return undefined;
  return { ...envelope, message: { ...message, entries: message.entries.slice(0, count) } };
}
