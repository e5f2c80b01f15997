import { below, chance, type Random, type TopicPartition } from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import { OFFSET_COMMIT } from "../../src/protocols/kafka/messages/index.ts";
import { ask, reclaim } from "../archive/load.ts";
import type { Broker, Served } from "./broker.ts";
import { TOPICS } from "./ledger.ts";
import { TARGETS } from "./readers.ts";
import { Route, type ClientNetwork } from "./route.ts";
import type { Stage } from "./stage.ts";

export const WORKERS = 3;
const SHAPES = [
  { name: TOPICS.input, partitions: WORKERS },
  { name: TOPICS.output, partitions: 2 },
  { name: TOPICS.brief, partitions: 1, settings: { "retention.ms": "100" } },
] as const;

/** Everything that changes the log besides the workers. It checks nothing. */
export class Operator {
  readonly #stage: Stage;
  readonly #network: ClientNetwork;
  readonly #random: Random;

  constructor(network: ClientNetwork) {
    this.#stage = network.stage;
    this.#network = network;
    this.#random = network.stage.world.random("operator");
  }

  /** Returns functions that stop it. */
  start(): (() => void)[] {
    const { world, mixture, brokers } = this.#stage;
    const random = this.#random;
    const atLeader = (perMinute: number, call: (served: Served) => Promise<unknown>) =>
      world.every(random, perMinute, () => this.#stage.leader?.ask(call));
    return [
      atLeader(120, createTopics),
      atLeader(90, ({ replica }) =>
        replica.appends.append({ value: Buffer.from("plain") }, { to: this.#target() }),
      ),
      atLeader(10, ({ coordinator }) => coordinator.rewrite()),
      atLeader(mixture.removals, (served) => this.#remove(served)),
      atLeader(mixture.operatorAborts, abortOldest),
      atLeader(mixture.topicDeletions, ({ replica }) =>
        replica.appends.changeTopic({ kind: "delete", name: TOPICS.brief }),
      ),
      world.every(random, 60, () => void this.#commitOffset()),
      world.every(random, mixture.removals, () => {
        const { machine } = brokers[below(random, brokers.length)] as Broker;
        ask(machine, (_, log) => reclaim(log, machine));
      }),
    ];
  }

  #target(count = TARGETS.length): TopicPartition {
    return TARGETS[below(this.#random, count)] as TopicPartition;
  }

  async #remove({ replica }: Served): Promise<void> {
    const of = this.#target(2);
    const { highWatermark = 0 } = recordsAt(replica, of) ?? {};
    const offset = Math.max(0, highWatermark - below(this.#random, 10));
    if (chance(this.#random, 0.6)) {
      await replica.retention.removeBefore(of, offset);
    } else {
      await replica.eraser.eraseRecords(of, {
        from: offset,
        to: Math.min(highWatermark, offset + 3),
      });
    }
  }

  /** Another group, without transactions. Its records compete for the offsets of the groups' topic. */
  async #commitOffset(): Promise<void> {
    const partitions = [{ partitionIndex: 0, committedOffset: 1, committedMetadata: "" }];
    const route = new Route(this.#network);
    await route.ask(OFFSET_COMMIT, 7, {
      groupId: "other",
      topics: [{ name: TOPICS.input, partitions }],
    });
    route.close();
  }
}

/** Resolves with true when all topics exist. */
export async function createTopics({ replica }: Served): Promise<true> {
  const missing = SHAPES.filter(({ name }) => replica.topicTable.named(name) === undefined);
  await Promise.all(
    missing.map((shape) => replica.appends.changeTopic({ kind: "create", ...shape })),
  );
  return true;
}

async function abortOldest({ topics: { transactions } }: Served): Promise<void> {
  const [first] = transactions.list("open");
  if (first !== undefined) await transactions.abort({ transactionalId: first.transactionalId }, {});
}
