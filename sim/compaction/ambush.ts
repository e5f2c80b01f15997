import type { PeerMessage } from "../../src/replica/index.ts";
import type { ReplicaMachine } from "../replica/machine.ts";
import type { RoundFacts } from "./entries.ts";
import type { Operator } from "./operator.ts";
import type { Stage } from "./stage.ts";
import { MIXED, STATE } from "./writers.ts";

/** Messages with more entries are those of a catch-up. */
const CATCH_UP_ENTRIES_MIN = 12;
const DOWN_MS_MAX = 900;

/** A round takes milliseconds, so faults at random moments rarely hit one. These aim at its entries. */
export class Ambush {
  readonly #stage: Stage;
  readonly #operator: Operator;

  constructor(stage: Stage, operator: Operator) {
    this.#stage = stage;
    this.#operator = operator;
  }

  start(): void {
    const stage = this.#stage;
    const { ambushShare, cutShare, stragglers } = stage.mixture;
    stage.onEntry = (facts) => {
      if (facts.kind !== "begin" && facts.kind !== "switch") return;
      if (!stage.chance(ambushShare)) return;
      stage.world.after(stage.pick(0, stage.below(30)), () => this.#strike(facts));
    };
    stage.cluster.isLost = (_, envelope) =>
      stage.isStormy && isCatchUp(envelope) && stage.chance(cutShare) && this.#shorten(envelope);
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
    if (stage.chance(0.5)) await this.#operator.moveLogStart();
    await Promise.all(servers.map((each) => this.#operator.reclaim(each)));
    if (!stage.isStormy) return;
    for (const { machine } of servers) this.#kill(machine, 0);
  }

  #strike(facts: RoundFacts): void {
    const stage = this.#stage;
    const { cluster, world } = stage;
    const leader = cluster.leader();
    if (!stage.isStormy || leader === undefined) return;
    const target = stage.ledger.partition(facts)?.topic === STATE.topic ? STATE : MIXED;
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
    world.note(`${name} at ${facts.kind}`, leader.number);
    stage.count("faultsInRounds");
    faults[name]();
  }

  #kill(machine: ReplicaMachine, downMs: number): void {
    const { cluster } = this.#stage;
    if (machine.isUp) cluster.crash(machine, this.#stage.pick("kill", "power"));
    cluster.restartLater(machine, downMs);
  }

  /** Delivers only the first entries, as if the message had reached its limit of bytes. */
  #shorten(envelope: PeerMessage): boolean {
    const stage = this.#stage;
    if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return false;
    const { message } = envelope;
    const entries = message.entries.slice(0, 1 + stage.below(message.entries.length));
    const [from, to] = [envelope.from, envelope.to].map(
      (id) => stage.cluster.machines.find(({ replicaId }) => replicaId === id)?.number ?? 0,
    ) as [number, number];
    stage.cluster.network.send(from, to, { ...envelope, message: { ...message, entries } });
    return true;
  }
}

function isCatchUp(envelope: PeerMessage): boolean {
  if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return false;
  return envelope.message.entries.length >= CATCH_UP_ENTRIES_MIN;
}
