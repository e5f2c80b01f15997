import { below, chance, equalBytes } from "../../src/base/index.ts";
import { worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { GroupChecker } from "./checker.ts";
import { Connection, type NetworkFaults } from "./connection.ts";
import { GROUP, ModernConsumer, SESSION_MS, type Stage } from "./modern-consumer.ts";
import { GroupServers } from "./servers.ts";

/** The longest time that a process does nothing, or until an ended one starts again. */
const ABSENT_MS_MAX = 15_000;
/** An election, a session, and the heartbeats that move the partitions. */
const SETTLE_MS = 2 * SESSION_MS;

/** Runs one seed: a group with the protocol of KIP-848, a topic that grows, and changes of the leader. */
export function runModernGroups(options: RunOptions): RunResult {
  const run = new ModernRun(options);
  try {
    run.storm(options.minutes * 60_000);
    run.calm();
  } catch (error) {
    run.stage.checker.violations.push(violationOf(error));
  }
  return run.result();
}

class ModernRun {
  readonly stage: Stage;
  readonly #servers: GroupServers;
  readonly #network: NetworkFaults;
  readonly #topic = { id: 1, partitionCount: 6 };
  #events = 0;

  constructor(options: RunOptions) {
    const world = worldOf(options);
    const random = world.random("faults");
    const pick = <T>(...of: readonly [T, ...T[]]): T => of[below(random, of.length)] ?? of[0];
    this.stage = {
      world,
      random,
      checker: new GroupChecker(),
      assignor: pick("uniform", "range"),
      consumers: new Set(),
      grants: new Map(),
      counts: { processes: 0, commits: 0, acknowledged: 0 },
      revokeMsMax: pick(10, 2_000, 10_000),
    };
    this.#network = { delayMsMean: pick(1, 10, 100), lossChance: pick(0, 0.02, 0.2) };
    const log = { commitMsMean: pick(1, 20, 300), refusalChance: pick(0, 0, 0.1) };
    this.#servers = new GroupServers(world, options.replicas, this.stage.checker, log, {
      sessionMs: { min: SESSION_MS, max: SESSION_MS },
      topicNamed: () => this.#topic,
    });
    this.#servers.elect(false);
    for (let left = 2 + below(random, 4); left > 0; left--) {
      this.#start(chance(random, 0.4) ? `static${left}` : null);
    }
  }

  storm(ms: number): void {
    const { world, random } = this.stage;
    const faults = [
      () => this.#servers.elect(chance(random, 0.5)),
      () => this.#any()?.freeze(below(random, ABSENT_MS_MAX)),
      () => this.#restart("kill"),
      () => this.#restart("close"),
      () => void (this.#topic.partitionCount = Math.min(24, this.#topic.partitionCount + 1)),
    ];
    const stops = faults.map((fault) => world.every(random, below(random, 12), fault));
    this.#run(ms);
    for (const stop of stops) stop();
  }

  calm(): void {
    const { consumers, checker } = this.stage;
    Object.assign(this.#network, { delayMsMean: 1, lossChance: 0 });
    this.#servers.faults = { commitMsMean: 1, refusalChance: 0 };
    this.stage.revokeMsMax = 10;
    this.#run(ABSENT_MS_MAX);
    const before = this.#settle();
    this.#servers.elect(true);
    const after = this.#settle();
    if (after !== before) checker.report("C10", `an election changed ${before} to ${after}`);
    // The last fault: a client ends while the leader changes, and does not return.
    if (consumers.size > 1) this.#any()?.kill();
    this.#servers.elect(true);
    this.#settle();
    this.#servers.stop();
    const [first = new Uint8Array(), ...others] = this.#servers.tables();
    if (!others.every((other) => equalBytes(first, other))) checker.report("C7", "tables differ");
  }

  result(): RunResult {
    const { world, checker, counts } = this.stage;
    const { violations } = checker;
    return {
      simulatedMs: world.nowMs,
      violations,
      transcript: world.transcript.hash(),
      lastEvents: violations.length > 0 ? world.transcript.tail(40) : [],
      events: this.#events,
      appends: counts.commits,
      acknowledged: counts.acknowledged,
      topicRecords: 0,
      leaders: this.#servers.term,
      counts: { assignments: this.stage.grants.size },
    };
  }

  #run(ms: number): void {
    const { world, checker } = this.stage;
    const untilMs = world.nowMs + ms;
    while (checker.violations.length === 0 && world.step(untilMs)) this.#events += 1;
  }

  /** The group must become stable and balanced. Returns the epochs and partitions of its members. */
  #settle(): string {
    this.#run(SETTLE_MS);
    const { checker } = this.stage;
    const members = [...this.stage.consumers];
    const text = members
      .map(({ id, epoch, owned }) => `${id}@${epoch}: ${owned.join()}`)
      .join("; ");
    const state = this.#servers.leader?.groups.describe(GROUP)?.groupState;
    const count = this.#topic.partitionCount;
    const isShared =
      new Set(members.flatMap(({ owned }) => owned)).size === count &&
      members.every(({ owned }) => Math.abs(owned.length - count / members.length) < 1);
    const isFine = checker.violations.length > 0 || (state === "Stable" && isShared);
    if (!isFine) checker.report("C4", `${String(state)} with ${text}`);
    return text;
  }

  #start(instanceId: string | null): ModernConsumer {
    const { world, random, checker } = this.stage;
    const connection = new Connection(world, random, this.#servers, checker, this.#network);
    return new ModernConsumer(this.stage, connection, instanceId);
  }

  #any(): ModernConsumer | undefined {
    const { consumers, random } = this.stage;
    return [...consumers][below(random, Math.max(1, consumers.size))];
  }

  #restart(end: "kill" | "close"): void {
    const { world, random } = this.stage;
    const consumer = this.#any();
    if (consumer === undefined) return;
    consumer[end]();
    world.after(below(random, ABSENT_MS_MAX), () => this.#start(consumer.instanceId));
  }
}
