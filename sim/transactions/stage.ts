import { below, chance, type Random } from "../../src/base/index.ts";
import type { Report } from "../checkers/index.ts";
import { ReplicaCluster } from "../replica/cluster.ts";
import { drawSwarm, type Swarm, type World } from "../world/index.ts";
import { Broker } from "./broker.ts";
import { factsOf } from "./entries.ts";
import { Ledger } from "./ledger.ts";

/** What a seed selects. Rates are per simulated minute. */
export interface Mixture {
  readonly swarm: Swarm;
  /** The timeout of all transactions. */
  readonly timeoutMs: number;
  /** The share of requests that arrive only after their client has abandoned the connection. */
  readonly lateShare: number;
  /** The share of answers that are lost. */
  readonly unansweredShare: number;
  /** The share of transactions that their producer aborts. */
  readonly abortShare: number;
  /** The share of a producer's steps before which it stops for about the timeout. */
  readonly stallShare: number;
  /** A producer ends without a further request. */
  readonly vanishings: number;
  /** A second producer starts with the transactional id of a running one. */
  readonly takeOvers: number;
  /** Deletions and erasures of records, also within open transactions. */
  readonly removals: number;
  readonly topicDeletions: number;
  /** An operator aborts a transaction. */
  readonly operatorAborts: number;
}

function drawMixture(random: Random): Mixture {
  const pick = <T>(of: readonly [T, ...T[]]): T => of[below(random, of.length)] ?? of[0];
  const swarm = drawSwarm(random);
  const { network } = swarm;
  return {
    swarm: {
      ...swarm,
      // A transaction needs several commits in a row, and few would end in a slower cluster.
      network: {
        ...network,
        delayMsMean: Math.min(network.delayMsMean, 10),
        lossChance: Math.min(network.lossChance, 0.01),
      },
      syncMsMean: Math.min(swarm.syncMsMean, 20),
      // Runs are short, because each transaction costs as much as many appends.
      crashes: 2 * swarm.crashes,
      pauses: 2 * swarm.pauses,
      partitions: 2 * swarm.partitions,
      damages: 2 * swarm.damages,
      fullDisks: 2 * swarm.fullDisks,
      transfers: pick([0, 10, 30]),
      membershipChanges: pick([0, 0, 15]),
      tiny: chance(random, 0.6),
      tickMs: 50,
      topics: true,
      tailCacheBytesMax: pick([1_024, 16_384]),
    },
    timeoutMs: pick([800, 2_500]),
    lateShare: pick([0, 0.02, 0.08]),
    unansweredShare: pick([0, 0.02, 0.05]),
    abortShare: pick([0.05, 0.3]),
    stallShare: pick([0, 0.01, 0.04]),
    vanishings: pick([0, 10]),
    takeOvers: pick([0, 15]),
    removals: pick([0, 30, 120]),
    topicDeletions: pick([0, 0, 10]),
    operatorAborts: pick([0, 0, 20]),
  };
}

/** What the parts of a run share: the servers, and the ledger that follows their log. */
export class Stage {
  readonly world: World;
  readonly cluster: ReplicaCluster;
  readonly brokers: Broker[] = [];
  readonly ledger: Ledger;
  readonly report: Report;
  readonly counts: Record<string, number> = {};
  mixture: Mixture;

  constructor(world: World, replicas: number, mixture = drawMixture(world.random("mixture"))) {
    this.world = world;
    this.mixture = mixture;
    this.cluster = new ReplicaCluster(world, replicas, mixture.swarm, (machine) => {
      const broker = new Broker(machine);
      this.brokers.push(broker);
      return broker;
    });
    this.cluster.logStart.ordered(Infinity);
    this.report = this.cluster.report;
    this.ledger = new Ledger(this.report);
    this.cluster.onSend = (envelope) => {
      if (envelope.kind !== "raft" || envelope.message.kind !== "appendEntries") return;
      let { previousTerm } = envelope.message;
      for (const { index, term, type, payload } of envelope.message.entries) {
        this.ledger.sent({ index, term, previousTerm }, () => factsOf(type, payload));
        previousTerm = term;
      }
    };
  }

  get leader(): Broker | undefined {
    const machine = this.cluster.leader();
    return machine && this.brokers[machine.number - 1];
  }

  /** Brings the ledger up to what any replica knows to be committed. */
  follow(): void {
    for (const { status } of this.cluster.machines) {
      if (status !== undefined) this.ledger.committed(status.commitIndex, status.term);
    }
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.world.after(ms, resolve));
  }

  count(name: string): void {
    this.counts[name] = (this.counts[name] ?? 0) + 1;
  }
}
