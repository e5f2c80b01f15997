/**
 * After the storm, stage two of the pipeline stops until the outputs of stage one no longer fit. These rules need a
 * cluster without other faults, which would also explain a rejection or a used attempt.
 *
 * - U8: a result that does not fit waits without using an attempt.
 * - U9: on a full disk, operators' commands and workers without outputs succeed.
 * - U10: a backlog that exceeds `backlog.bytes.max`, or fills the disk, stops the appends and outputs to its topic,
 *   and no others.
 * - U11: when stage two returns, all jobs run and appends succeed, without an operator.
 */
import { encodeBatch, ProglogError } from "../../src/base/index.ts";
import type { Play } from "../harness/index.ts";
import type { DiskMachine } from "../replica/machine.ts";
import { BY_AGE, requestOf, VISITOR } from "./clients.ts";
import { GROUP_OF, jobName, MAILS, ORDERS, PARCELS } from "./jobs.ts";
import type { Pipeline } from "./pipeline.ts";
import type { Script } from "./script.ts";
import type { DiskSizes, Served } from "./server.ts";
import type { Stage } from "./stage.ts";

const KiB = 1024;
/** The reserve is much larger than the results of a batch, and a segment much larger than its side files, as on a real disk. */
export const STALL_SIZES: DiskSizes = { freeBytesMin: 2_048 * KiB, segmentBytesMax: 512 * KiB };
const OUTPUT_BYTES = 24 * KiB;
const DISK_ORDERS = 140;
const BALLAST = "ballast";
const BALLAST_RECORDS = 6;
const BALLAST_BYTES = 768 * KiB;
const BACKLOG_BYTES_MAX = 2 * KiB;
/** Longer than a lease, so that a waiting result would use an attempt if its lease expired. */
const STALL_MS = 4_000;
/** Enough for an election. */
const COMMAND_MS = 8_000;

export class Stalls {
  readonly #stage: Stage;
  readonly #script: Script;
  readonly #pipeline: Pipeline;

  constructor(stage: Stage, script: Script, pipeline: Pipeline) {
    this.#stage = stage;
    this.#script = script;
    this.#pipeline = pipeline;
  }

  /** Begins and ends without workers. */
  async onBacklog(): Promise<void> {
    const script = this.#script;
    const pipeline = this.#pipeline;
    await this.#limitBacklog(String(BACKLOG_BYTES_MAX));
    await this.#order(6, KiB);
    pipeline.workers.start(ORDERS);
    await script.repeat("U10", "the backlog rejects an append", async (served) => {
      await served.replica.retention.look();
      return (await this.#rejection(served))?.message.includes(GROUP_OF.parcels) === true;
    });
    await this.#order(6, KiB);
    // The outputs that caused the rejection are committed by now, because they precede these orders.
    const before = this.#parcels;
    await this.#expect("U10", "another topic accepts a job", (at) => pipeline.produce(at, MAILS));
    await script.play.run(STALL_MS);
    script.play.expect("U10", this.#parcels === before, "outputs are added to a full backlog");
    if (this.#hasWaitingOrders) this.#stage.count("stalls.backlog");
    await this.#drain();
    await this.#limitBacklog("");
  }

  /** Begins and ends without workers. */
  async onFullDisk(): Promise<void> {
    const stage = this.#stage;
    const script = this.#script;
    const pipeline = this.#pipeline;
    const { cluster } = stage;
    // Unless other data is the main use of the disk, the pipeline stops before it reaches the reserve.
    const hasBallast = stage.chance(0.7);
    // The room above the reserve exceeds a segment, because so small an active segment is not sealed early.
    const roomBytes = (hasBallast ? 1.3 : 2.3) * STALL_SIZES.freeBytesMin;
    if (hasBallast) await this.#expect("I11", "ballast is added", (at) => this.#addBallast(at));
    await script.repeat("I11", "a group and a job are added", async (served) => {
      await served.consumers.work(requestOf(VISITOR, BY_AGE), { subject: "" });
      return pipeline.produce(served, MAILS);
    });
    // A dead letter that does not fit also stops the outputs, so only a stall without any depends on their own limit.
    await this.#order(DISK_ORDERS, OUTPUT_BYTES, hasBallast ? stage.pick(0, 0, 0.1, 0.5) : 0.1);
    const members = cluster.members();
    const small = stage.chance(0.5) ? members : members.slice(stage.below(members.length));
    await limitDisks(script.play, small, roomBytes);
    pipeline.workers.start(ORDERS);
    await script.play.run(STALL_MS);
    const rejection = await script.play.answer(stage.atLeader((at) => this.#rejection(at)));
    if (rejection !== undefined && this.#hasWaitingOrders) stage.count("stalls.disk");
    const room = cluster.leader()?.replica?.appends.admission.room();
    for (const use of ["outputs", "deadLetters"] as const) {
      if (room?.diskRejection(use) !== undefined) stage.count(`reserveUsedUp.${use}`);
    }
    if (!hasBallast) {
      await this.#expect("U10", "another topic accepts a job", (at) => pipeline.produce(at, MAILS));
      stage.count("stallsAboveReserve");
    }
    if (stage.chance(0.5)) cluster.transferLeadership(stage.world.random("stall"));
    await script.play.run(500);
    await this.#useFullDisk();
    await this.#drain();
    for (const machine of small) machine.limitDisk(Infinity);
  }

  async #useFullDisk(): Promise<void> {
    const key = { group: VISITOR, topic: BY_AGE };
    await this.#expect("U9", "a group is paused", ({ admin }) =>
      admin.ask("change", { ...key, paused: true }, undefined),
    );
    await this.#expect("U9", "a group is reset", ({ admin }) =>
      admin.ask("reset", { ...key, to: "start" }, undefined),
    );
    await this.#expect("U9", "a group is deleted", async ({ admin, consumers }) => {
      if ((await consumers.loaded()).summary(key) === undefined) return;
      await admin.ask("reset", { ...key, to: "none" }, undefined);
    });
    this.#pipeline.workers.start(MAILS);
    await this.#script.repeat(
      "U9",
      "a worker without outputs finishes its jobs",
      async ({ consumers }) => {
        const table = await consumers.loaded();
        const mails = { group: GROUP_OF.mails, topic: MAILS };
        return (await table.whenCommitted(() => table.summary(mails)?.lagRecords)) === 0;
      },
      COMMAND_MS,
    );
  }

  async #drain(): Promise<void> {
    const script = this.#script;
    const { workers } = this.#pipeline;
    await script.runJobs("U11", workers);
    // A full disk seals its active segment only from `earlySealBytesMin` on. That is at most 1/64 of a server's reserve,
    // but half of the simulated one, so deleted records could keep this small disk full.
    for (const machine of this.#stage.cluster.members()) {
      const { log } = machine;
      if (log?.space.isFull === true) machine.run(() => void log.repairs.endSegment(), true);
    }
    await script.repeat("U11", "stage two accepts a job", async (served) => {
      await served.replica.retention.look();
      return this.#pipeline.produce(served, PARCELS);
    });
    for (const [id, { isRejected }] of workers.plans) {
      const hasDied = !isRejected && this.#stage.checker.jobs.hasLetter(id);
      script.play.expect(
        "U8",
        !hasDied,
        `${jobName(ORDERS, id)} has a dead letter without failing`,
      );
    }
  }

  /** The topic is compacted, because the total limit would delete other records. */
  async #addBallast({ replica }: Served): Promise<void> {
    if (replica.topicTable.named(BALLAST) === undefined) {
      const settings = { "cleanup.policy": "compact" };
      await replica.appends.changeTopic({ kind: "create", name: BALLAST, settings });
    }
    const record = { key: Buffer.from(BALLAST), value: Buffer.alloc(BALLAST_BYTES) };
    const batch = encodeBatch([record], { nowMs: this.#stage.world.clock().now() });
    const to = { topic: BALLAST, partition: 0 };
    for (let at = 0; at < BALLAST_RECORDS; at++) {
      await replica.appends.appendBatch(new Uint8Array(batch), { to });
    }
  }

  #order(count: number, outputBytes: number, rejectedShare = 0): Promise<void> {
    const plans = Array.from({ length: count }, () => ({
      isRejected: this.#stage.chance(rejectedShare),
      outputBytes,
    }));
    return this.#expect("U10", "stage one accepts jobs", (served) =>
      Promise.all(plans.map((plan) => this.#pipeline.produce(served, ORDERS, plan))),
    );
  }

  #limitBacklog(bytes: string): Promise<void> {
    const settings = { "backlog.bytes.max": bytes };
    return this.#expect("I11", "the backlog limit is changed", ({ replica }) =>
      replica.appends.changeTopic({ kind: "set", name: PARCELS, settings }),
    );
  }

  /** Appends a job for stage two. Resolves with the error if there is no room for it. */
  async #rejection(served: Served): Promise<ProglogError | undefined> {
    try {
      await this.#pipeline.produce(served, PARCELS);
      return undefined;
    } catch (error) {
      if (error instanceof ProglogError && error.code === "RESOURCE_EXHAUSTED") return error;
      throw error;
    }
  }

  #expect(rule: string, what: string, call: (served: Served) => Promise<unknown>): Promise<void> {
    return this.#script.repeat(rule, what, (served) => call(served).then(() => true), COMMAND_MS);
  }

  get #parcels(): number | undefined {
    return this.#stage.checker.topics.named(PARCELS)?.partitions[0]?.nextOffset;
  }

  get #hasWaitingOrders(): boolean {
    return this.#stage.checker.jobs.open.some((name) => name.endsWith(ORDERS));
  }
}

/**
 * Leaves `roomBytes` free on each disk, beyond the entries that are committed so far. An append is acknowledged
 * when a majority has stored it, so a slower server would otherwise spend its room on those entries.
 */
export async function limitDisks(
  play: Play,
  machines: readonly DiskMachine[],
  roomBytes: number,
): Promise<void> {
  const commitIndex = Math.max(
    ...play.cluster.members().map(({ status }) => status?.commitIndex ?? 0),
  );
  await play.until("the servers store the committed entries", () =>
    machines.every(({ log }) => log !== undefined && log.entries.syncedIndex >= commitIndex),
  );
  for (const machine of machines) machine.limitDisk(roomBytes);
  await play.answer(Promise.all(machines.map(async ({ log }) => log?.space.refresh())));
}
