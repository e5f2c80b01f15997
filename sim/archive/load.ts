import { below, chance, DEFAULT_TARGET, ProglogError } from "../../src/base/index.ts";
import type { ProducerIdentity, Random, TopicPartition } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import type { Replica } from "../../src/cluster/replica/index.ts";
import type { ReplicaMachine } from "../replica/machine.ts";
import type { World } from "../world/index.ts";

const TOPICS = { orders: 1, stock: 2 } as const;
const TARGETS: readonly TopicPartition[] = [
  DEFAULT_TARGET,
  { topic: "orders", partition: 0 },
  { topic: "stock", partition: 0 },
  { topic: "stock", partition: 1 },
];
const CHANGES_PER_MINUTE = 90;
/** Small records of all topics in turn, so that a segment and its pack are worth sorting. */
const BURST = { perMinute: 12, rounds: 5 } as const;
/** Errors of a rewrite: the log has changed meanwhile, or the disk is full or fails. */
const REWRITE_CODES: readonly unknown[] = ["UNAVAILABLE", "ENOSPC", "EIO", "STORAGE_FAILED"];

type Call = (replica: Replica, log: Log, machine: ReplicaMachine) => Promise<unknown>;

/** Clients that append, delete and erase. They check nothing: the history has what was committed. */
export class Load {
  appends = 0;
  acknowledged = 0;
  topicRecords = 0;
  readonly #random: Random;
  readonly #stops: (() => void)[];
  readonly #every: (perMinute: number, call: Call) => () => void;
  #producer: (ProducerIdentity & { sequence: number }) | undefined;

  /** `leaders`: the machines that take requests now. */
  constructor(world: World, perSecond: number, leaders: () => readonly ReplicaMachine[]) {
    const random = (this.#random = world.random("load"));
    this.#every = (perMinute, call) =>
      world.every(random, perMinute, () => {
        for (const machine of leaders()) ask(machine, call);
      });
    this.#stops = [
      this.#every(60 * perSecond, (replica) => this.append(replica, this.#target())),
      this.#every(CHANGES_PER_MINUTE, (replica, log, machine) =>
        this.#change(replica, log, machine),
      ),
    ];
  }

  startBursts(): void {
    const burst = async (replica: Replica): Promise<void> => {
      for (let round = 0; round < BURST.rounds; round++) {
        for (const to of TARGETS.slice(1)) await this.append(replica, to, 1);
      }
    };
    this.#stops.push(this.#every(BURST.perMinute, burst));
  }

  stop(): void {
    for (const stop of this.#stops) stop();
  }

  #target(): TopicPartition {
    return TARGETS[below(this.#random, TARGETS.length)] as TopicPartition;
  }

  /** No value is a part of another one, so that objects can be searched for it. */
  async append(replica: Replica, to: TopicPartition, bytesMax = 500): Promise<void> {
    const isDefault = to === DEFAULT_TARGET;
    if (!isDefault && replica.topicTable.named(to.topic) === undefined) {
      const partitions = TOPICS[to.topic as keyof typeof TOPICS];
      return replica.appends.changeTopic({ kind: "create", name: to.topic, partitions });
    }
    this.appends += 1;
    const value = Buffer.from(`<${this.appends}>`.padEnd(below(this.#random, bytesMax), "."));
    const producer = isDefault ? this.#producer : undefined;
    const stamp = producer && { ...producer, sequence: producer.sequence++ };
    try {
      await replica.appends.append({ value }, isDefault ? { stamp } : { to });
    } catch (error) {
      if (stamp !== undefined) this.#producer = undefined;
      throw error;
    }
    this.acknowledged += 1;
    if (!isDefault) this.topicRecords += 1;
  }

  async #change(replica: Replica, log: Log, machine: ReplicaMachine): Promise<void> {
    const random = this.#random;
    const to = this.#target();
    const draw = below(random, 20);
    const rangeOf = (of: TopicPartition) =>
      of === DEFAULT_TARGET ? replica.partitions.default : recordsAt(replica, of);
    const { lowestOffset = 0, highWatermark = 0 } = rangeOf(to) ?? {};
    if (draw < 7) {
      // Also records that are deleted already.
      const from = Math.max(0, highWatermark - 1 - below(random, 12));
      await replica.eraser.eraseRecords(to, { from, to: Math.min(highWatermark, from + 2) });
    } else if (draw < 11) {
      await replica.retention.removeBefore(
        to,
        Math.max(lowestOffset, highWatermark - below(random, 3)),
      );
    } else if (draw < 13) {
      if (to !== DEFAULT_TARGET) {
        await replica.appends.changeTopic({ kind: "delete", name: to.topic });
      }
    } else if (draw < 15) {
      this.#producer = { ...(await replica.appends.createProducer("")), sequence: 0 };
    } else if (draw < 18) {
      await reclaim(log, machine);
    } else {
      // All but one partition, or all: then the log start moves, and segments are deleted.
      const kept = chance(random, 0.3) ? to : undefined;
      for (const each of [...TARGETS].reverse()) {
        const end = each === kept ? 0 : (rangeOf(each)?.highWatermark ?? 0);
        if (each === DEFAULT_TARGET) await log.retention.topics.findFirstNeededIndex();
        if (end > 0) await replica.retention.removeBefore(each, end);
      }
    }
  }
}

/** Rewrites segments sooner than the log would. A merge or a sort can be the first to find the damage that a fault has made. */
export function reclaim(log: Log, machine?: Pick<ReplicaMachine, "wasDamaged">): Promise<void> {
  return log.retention.reclaim.run().catch((error: unknown) => {
    const { code } = error as { readonly code?: unknown };
    if (REWRITE_CODES.includes(code)) return;
    if (code === "DATA_LOSS" && machine?.wasDamaged === true) return;
    // Not a `ProglogError`, which `ask` would allow.
    throw error instanceof ProglogError ? new Error(`${error.code}: ${error.message}`) : error;
  });
}

/** Sends a request to a machine. Any `ProglogError` is an allowed answer. */
export function ask(machine: ReplicaMachine, call: Call): void {
  machine.run(() => {
    const { replica, log } = machine;
    if (replica === undefined || log === undefined) return;
    call(replica, log, machine).catch((error: unknown) => {
      if (!(error instanceof ProglogError)) throw error;
    });
  }, true);
}
