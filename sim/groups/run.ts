import { below, chance, equalBytes, type Random } from "../../src/base/index.ts";
import { worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import type { World } from "../world/index.ts";
import { GroupChecker } from "./checker.ts";
import { Connection, type NetworkFaults } from "./connection.ts";
import { Consumer, type ConsumerSettings, type Numbers, PARTITIONS } from "./consumer.ts";
import { GroupServers } from "./servers.ts";

/** The longest time that a process does nothing. Processes that end start again before that. */
const FROZEN_MS_MAX = 20_000;
/** The time until all groups are stable after many faults. */
const CALM_MS = 60_000;
/** The longest election, with the time until the new leader has read the groups. */
const ELECTION_MS_MAX = 2_000;

/** Runs one seed: groups of consumers, and changes of the leader. */
export function runGroups(options: RunOptions): RunResult {
  const run = new GroupRun(options);
  try {
    run.storm(options.minutes * 60_000);
    run.calm();
  } catch (error) {
    run.checker.violations.push(violationOf(error));
  }
  return run.result();
}

class GroupRun {
  readonly world: World;
  readonly checker = new GroupChecker();
  readonly #random: Random;
  readonly #servers: GroupServers;
  readonly #network: NetworkFaults;
  readonly #numbers: Numbers = { plan: 0, offset: 0 };
  /** The present process of each consumer. */
  readonly #consumers: Consumer[] = [];
  readonly #ended: Consumer[] = [];
  #stops: (() => void)[] = [];
  #events = 0;

  constructor(options: RunOptions) {
    this.world = worldOf(options);
    this.#random = this.world.random("faults");
    const pick = <T>(...of: readonly [T, ...T[]]): T => of[below(this.#random, of.length)] ?? of[0];
    this.#network = { delayMsMean: pick(1, 10, 100), lossChance: pick(0, 0.01, 0.05) };
    const log = { commitMsMean: pick(1, 20, 300), refusalChance: pick(0, 0, 0.02) };
    this.#servers = new GroupServers(this.world, options.replicas, this.checker, log);
    this.#servers.elect(false);
    for (const groupId of ["orders", "stock"]) {
      const size = 1 + below(this.#random, 5);
      for (let at = 0; at < size; at++) {
        this.#start(this.#settings(groupId, at));
      }
    }
  }

  storm(ms: number): void {
    const every = (perMinute: number, action: () => void): void => {
      this.#stops.push(this.world.every(this.#random, below(this.#random, perMinute), action));
    };
    every(6, () => this.#servers.elect(chance(this.#random, 0.5)));
    every(12, () => this.#any()?.freeze(below(this.#random, FROZEN_MS_MAX)));
    every(12, () => this.#restart((consumer) => consumer.kill()));
    every(12, () => this.#restart((consumer) => consumer.close()));
    // The former process goes on for a while, for example behind a partition of the network.
    every(6, () => this.#restart((consumer) => this.world.after(30_000, () => consumer.kill())));
    if (chance(this.#random, 0.3)) every(12, () => this.#administer());
    this.#run(ms, () => false);
  }

  /** The faults end, and all groups must become stable. */
  calm(): void {
    for (const stop of this.#stops) stop();
    this.#network.delayMsMean = 1;
    this.#network.lossChance = 0;
    this.#servers.faults = { commitMsMean: 1, refusalChance: 0 };
    for (const consumer of this.#ended) consumer.kill();
    this.#run(FROZEN_MS_MAX, () => false);
    this.#settle(CALM_MS);
    const settings = this.#consumers.map((consumer) => consumer.settings);
    const sessionMs = Math.max(...settings.map(({ sessionTimeoutMs }) => sessionTimeoutMs));
    const rebalanceMs = Math.max(...settings.map(({ rebalanceTimeoutMs }) => rebalanceTimeoutMs));
    // The last fault: a client ends while the leader changes, and does not return.
    if (this.#consumers.length > 1) this.#consumers.pop()?.kill();
    this.#servers.elect(true);
    this.#settle(ELECTION_MS_MAX + sessionMs + rebalanceMs);
    this.#servers.stop();
    const [first, ...others] = this.#servers.tables();
    for (const other of others) {
      if (first !== undefined && !equalBytes(first, other)) {
        this.checker.report("C7", "tables differ");
      }
    }
  }

  result(): RunResult {
    const { violations } = this.checker;
    const processes = [...this.#consumers, ...this.#ended];
    const sum = (of: (consumer: Consumer) => number): number => {
      return processes.reduce((total, consumer) => total + of(consumer), 0);
    };
    return {
      simulatedMs: this.world.nowMs,
      violations,
      transcript: this.world.transcript.hash(),
      lastEvents: violations.length > 0 ? this.world.transcript.tail(40) : [],
      events: this.#events,
      appends: sum(({ commits }) => commits),
      acknowledged: sum(({ acknowledged }) => acknowledged),
      topicRecords: 0,
      leaders: this.#servers.term,
      counts: { assignments: this.checker.assignments },
    };
  }

  #run(ms: number, isEnough: () => boolean): void {
    const untilMs = this.world.nowMs + ms;
    while (this.checker.violations.length === 0 && !isEnough() && this.world.step(untilMs)) {
      this.#events += 1;
      this.#replaceFenced();
    }
  }

  /** Each group must be stable at some moment within this time. */
  #settle(ms: number): void {
    const groupIds = new Set(this.#consumers.map(({ settings }) => settings.groupId));
    this.#run(ms, () => {
      for (const id of groupIds) if (this.#problemOf(id) === undefined) groupIds.delete(id);
      return groupIds.size === 0;
    });
    if (this.checker.violations.length > 0) return;
    for (const id of groupIds) {
      this.checker.report("C4", `${id} after ${ms} ms: ${String(this.#problemOf(id))}`);
    }
  }

  /** Why a group is not as it should be. */
  #problemOf(groupId: string): string | undefined {
    const { leader, isReady } = this.#servers;
    if (leader === undefined || !isReady) return "no leader";
    const members = this.#consumers.filter(({ settings }) => settings.groupId === groupId);
    const state = leader.groups.describe(groupId)?.groupState ?? "unknown";
    const owned = members.flatMap(({ partitions }) => partitions ?? []);
    const isShared = new Set(owned).size === PARTITIONS && owned.length === PARTITIONS;
    const isMember = members.every(({ partitions }) => partitions !== undefined);
    if (state === "Stable" && isShared && isMember) return undefined;
    return `${state}, its ${members.length} members have ${String(owned)}`;
  }

  #settings(groupId: string, at: number): ConsumerSettings {
    const isStatic = chance(this.#random, 0.4);
    return {
      groupId,
      clientId: `${groupId}${at}`,
      instanceId: isStatic ? `static${at}` : null,
      version: isStatic ? 5 + below(this.#random, 5) : below(this.#random, 10),
      sessionTimeoutMs: 6_000 + below(this.#random, 4_000),
      rebalanceTimeoutMs: 5_000 + below(this.#random, 10_000),
      isCooperative: chance(this.#random, 0.5),
    };
  }

  #start(settings: ConsumerSettings): void {
    const { world, checker } = this;
    const random = this.#random;
    const connection = new Connection(world, random, this.#servers, checker, this.#network);
    const consumer = new Consumer(settings, world, random, connection, checker, this.#numbers);
    this.#consumers.push(consumer);
  }

  #any(): Consumer | undefined {
    return this.#consumers[below(this.#random, this.#consumers.length)];
  }

  /** Ends a process, and starts another one in its place some time later. */
  #restart(end: (consumer: Consumer) => void): void {
    const consumer = this.#any();
    if (consumer === undefined || this.#consumers.length === 1) return;
    this.#consumers.splice(this.#consumers.indexOf(consumer), 1);
    this.#ended.push(consumer);
    end(consumer);
    this.world.after(below(this.#random, 15_000), () => this.#start(consumer.settings));
  }

  /**
   * A process that was fenced ends. It can be the present one, if the leader changed before its id was
   * committed: then a supervisor starts it again.
   */
  #replaceFenced(): void {
    const fenced = this.#consumers.findIndex(({ isFenced }) => isFenced);
    if (fenced < 0) return;
    const [consumer] = this.#consumers.splice(fenced, 1);
    if (consumer === undefined) return;
    consumer.kill();
    this.#ended.push(consumer);
    this.#start(consumer.settings);
  }

  /** A tool deletes a group, which must be empty. */
  #administer(): void {
    const consumer = this.#any();
    const { groupId } = consumer?.settings ?? {};
    if (groupId === undefined) return;
    const connection = new Connection(
      ...([this.world, this.#random, this.#servers, this.checker, this.#network] as const),
    );
    this.checker.deleting(groupId);
    const writes = Array.from({ length: PARTITIONS }, (_, partition) => {
      return this.checker.offsets(groupId, partition).write(-1, this.world.nowMs);
    });
    connection.call(groupId, { kind: "delete" }, 5_000, (answer) => {
      const isDeleted = answer?.body.kind === "delete" && answer.body.errorCode === 0;
      for (const write of writes) if (isDeleted) write.answeredAtMs = this.world.nowMs;
    });
  }
}
