/**
 * The subject `jobs`: compares job ids, states, cancellation and priorities with a model, on the servers of `queues`.
 *
 * - J1: `produce()` adds a job exactly if its id is free in the owner group, and at most once. Otherwise it returns the id's
 *   holder, or replaces it.
 * - J2: lookups and lists report the model's state, also after a restore.
 * - J3: the calls about one job change exactly the job that they should. A cancelled delayed job is never appended.
 *   A cancelled running job cannot renew its lease, and ends with it.
 * - J4: a leased job is due and has not ended, its key and its id are free, and its tenant has room. Unless the
 *   leader cannot read a record or add a row, no ready job is more urgent, and redriven jobs keep their place (`order-rules.ts`).
 * - J5: after the faults, every call gets a response, and every job ends.
 * - J6: only held jobs are copied. Under all rules, such a job outlives the retention of its record.
 * - J7: `jobCounts` is exact, apart from missing records. `cancelJobs` stops the jobs in its state, no later one, and
 *   reports their number.
 * - J8: within a priority, due and waiting jobs take turns, unless the leader is reading records.
 * - J9: `cancelJobs` succeeds on a full disk.
 * - J10: each ending in a queue's group has exactly one outcome, in its entry, with the result and the output of the
 *   attempt that finished the job. An erasure can find it, and no later outcome describes an erased job.
 * - J11: a tenant does not get two starts while another one has a ready job of that priority and room for it.
 * - J12: the totals of `stats` count the model's endings.
 *
 * During the storm, disks fill (`disks.ts`), the owner group changes (`owner-rules.ts`), and a small job table fills
 * (`crowd.ts`).
 *
 * In the last quarter of the storm, workers wait for jobs, so that jobs and leases share entries.
 *
 * Under all rules, a change has no effect if it fails with an error after which clients repeat it.
 */
import { chance, type Entry, PRIORITIES_ENABLED } from "../../src/base/index.ts";
import { collectRejections, Nemesis, Play, worldOf } from "../harness/index.ts";
import { type RunOptions, type RunResult, violationOf } from "../outcome.ts";
import { KEEP } from "../queues/clients.ts";
import { Stage } from "../queues/stage.ts";
import { STALL_SIZES } from "../queues/stalls.ts";
import { finale } from "../replica/finale.ts";
import { startStorageFaults } from "../replica/storage-faults.ts";
import { CALLER, Clients, PLAIN, PRIORITIZED } from "./clients.ts";
import { CROWD, Crowd } from "./crowd.ts";
import { Disks, RESERVE_BYTES } from "./disks.ts";
import { Endpoint, FENCES } from "./endpoint.ts";
import { LogEvents } from "./log-events.ts";
import { GROUPS, isUnfinished } from "./model.ts";
import { onTransition } from "./transition-watch.ts";
import { queueSettings, workRequest } from "./work.ts";
import { Workload } from "./workload.ts";

const LINES_SHOWN = 120;
const SETTLE_MS = 120_000;
/** Without a limit, a fast cluster would cost many times the CPU time of a slow one. */
const STEP_MS_MIN = 300;
/** With tiny segments, storage would take most of the CPU time. */
const SIZES = { segmentBytesMax: 32_768, freeBytesMin: RESERVE_BYTES };
/** It has room for all unfinished jobs, but not for all ended ones. */
const SMALL_TABLE_ROWS = 40;
const QUEUE_CHANCE = 0.5;
const RESTORE_CHANCE = 0.012;
const COMBINED_FAULT_CHANCE = 0.25;
/** With tiering, only the last two segments stay on the disk. */
const LOCAL_BYTES = 4_096;
/** The free part of the reserve on the full disk. New jobs are rejected, while workers continue. */
const FULL_RATIO = 0.7;

export async function runJobs(options: RunOptions): Promise<RunResult> {
  const world = worldOf(options);
  const evicts = options.seed % 3 === 0;
  const owners = world.random("owners");
  const logs = [PLAIN, PRIORITIZED].map((topic) => {
    const owner = chance(owners, 0.5) ? "key" : "none";
    const limit = chance(owners, 0.5) ? 1 : 2;
    const tenantConcurrency = chance(owners, QUEUE_CHANCE) ? limit : undefined;
    return new LogEvents(topic, { owner, evicts, tenantConcurrency });
  });
  // The model learns of entries from the messages between replicas.
  const follow = (entry: Entry): void => logs.forEach((log) => log.committed(entry));
  const localBytes = options.seed % 2 === 0 ? LOCAL_BYTES : 0;
  const blocksRedrives = options.seed % 4 === 0;
  const stage = new Stage(world, Math.max(2, options.replicas), follow, localBytes);
  stage.resize(SIZES);
  if (evicts) stage.jobRowsMax = SMALL_TABLE_ROWS;
  const { cluster, counts } = stage;
  const disks = new Disks(stage);
  const workloads = logs.map(
    (log) =>
      new Workload(stage, new Clients(stage, new Endpoint(stage), log), disks, blocksRedrives),
  );
  const crowd = evicts ? new Crowd(stage, workloads, SMALL_TABLE_ROWS) : undefined;
  onTransition((name) => {
    stage.count(`transition.${name}`);
    // A restored server has a disk of its own.
    const isRestoring = workloads.some(({ restores }) => restores > 0);
    if (stage.isStormy && disks.areFull && !isRestoring) stage.count(`onFullDisk.${name}`);
  });
  const play = new Play(cluster, true);
  const finish = async (what: string, tasks: readonly Promise<void>[]): Promise<void> => {
    let running = tasks.length;
    for (const task of tasks) void task.then(() => (running -= 1));
    await play.run(SETTLE_MS, () => running === 0);
    if (running === 0 || play.violations.length > 0) return;
    const left = workloads.map(({ clients }) => [
      clients.endpoint.lastError,
      clients.model.filter(isUnfinished),
    ]);
    cluster.report("J5", `not reached without faults: ${what}; ${JSON.stringify(left)}`);
  };
  const restore = collectRejections((error) => play.violations.push(violationOf(error)));
  try {
    const stormMs = 60_000 * options.minutes;
    const endpoint = new Endpoint(stage);
    await finish("the topics are created", [
      createTopic(endpoint, FENCES),
      createTopic(endpoint, CROWD),
      createQueue(endpoint, logs[0] as LogEvents),
    ]);
    const nemesis = new Nemesis(cluster);
    startStorageFaults(cluster);
    startUpkeep(stage);
    disks.start();
    let hasWaitingWorkers = false;
    const storms = workloads.map((workload) =>
      storm(stage, workload, crowd, () => hasWaitingWorkers),
    );
    await play.run(stormMs);
    hasWaitingWorkers = true;
    stage.combined.faultChance = COMBINED_FAULT_CHANCE;
    await play.run(stormMs / 3);
    stage.isStormy = false;
    cluster.endFaults();
    nemesis.stop();
    await finish("all calls end", storms);
    stage.resize(STALL_SIZES);
    await finale(play);
    if (play.violations.length === 0) {
      await finish("the calls on a full disk end", [onFullDisk(stage, workloads)]);
    }
    if (play.violations.length === 0) {
      await finish(
        "all jobs end",
        workloads.map((workload) => workload.drain()),
      );
    }
  } catch (error) {
    play.violations.push(violationOf(error));
  }
  const violations = [...play.violations];
  await new Promise(setImmediate);
  restore();
  onTransition(undefined);
  return {
    simulatedMs: world.nowMs,
    violations,
    transcript: world.transcript.hash(),
    lastEvents: violations.length > 0 ? world.transcript.tail(LINES_SHOWN) : [],
    events: play.events,
    appends: counts["produces"] ?? 0,
    acknowledged: counts["results"] ?? 0,
    topicRecords: workloads.reduce((sum, { clients }) => sum + clients.model.length, 0),
    leaders: cluster.watch.elections.leaders.size,
    counts: { ...counts, ...cluster.counts },
  };
}

async function storm(
  stage: Stage,
  workload: Workload,
  crowd: Crowd | undefined,
  hasWaitingWorkers: () => boolean,
): Promise<void> {
  const { clients } = workload;
  const restores: Promise<void>[] = [];
  await createQueue(clients.endpoint, clients);
  while (stage.isStormy) {
    const pause = stage.sleep(STEP_MS_MIN);
    await (hasWaitingWorkers() ? workload.feedWaitingWorker() : workload.advance());
    if (stage.chance(RESTORE_CHANCE)) restores.push(workload.restoreLater());
    await pause;
    await crowd?.meet();
  }
  await Promise.all(restores);
}

async function onFullDisk(stage: Stage, workloads: readonly Workload[]): Promise<void> {
  const members = stage.cluster.members();
  const limit = async (freeBytes: number): Promise<void> => {
    for (const machine of members) machine.limitDisk(freeBytes);
    await Promise.all(members.map(async ({ log }) => log?.space.refresh()));
  };
  await limit(FULL_RATIO * STALL_SIZES.freeBytesMin);
  const room = stage.cluster.leader()?.replica?.appends.admission.room();
  if (room?.diskRejection("records") !== undefined) stage.count("fullDisks");
  await Promise.all(workloads.map((workload) => workload.onFullDisk()));
  await limit(Infinity);
}

function startUpkeep(stage: Stage): void {
  const random = stage.world.random("transfers");
  stage.isStormy = true;
  stage.every(15, () => stage.atLeader(({ replica }) => replica.retention.look()));
  stage.every(15, () => stage.atLeader(({ consumers }) => consumers.rewrite()));
  stage.every(60, () => {
    if (stage.cluster.leader()?.log?.tiering.status.fetches) stage.count("fetchingLeaders");
    return Promise.resolve();
  });
  // A transfer makes a leader load all state, without the idle time of other elections.
  stage.world.every(random, 20, () => {
    if (stage.isStormy) stage.cluster.transferLeadership(random);
  });
}

function createTopic(endpoint: Endpoint, name: string): Promise<void> {
  const retention = { ...KEEP, "retention.ms": "4000" };
  const shape =
    name === PRIORITIZED
      ? { partitions: 3, settings: { ...retention, [PRIORITIES_ENABLED]: "true" } }
      : { partitions: 2, settings: name === PLAIN ? retention : {} };
  return endpoint.surely(async ({ replica }) => {
    if (replica.topicTable.named(name) !== undefined) return;
    await replica.appends.changeTopic({ kind: "create", name, ...shape });
  });
}

/** The oldest group becomes the owner. */
async function createQueue(
  endpoint: Endpoint,
  { topic, setup }: Pick<LogEvents, "topic" | "setup">,
): Promise<void> {
  await createTopic(endpoint, topic);
  for (const group of new Set([setup.owner, ...GROUPS])) {
    await endpoint.surely(({ consumers }) =>
      consumers.work(workRequest(group, topic, queueSettings(setup, group)), CALLER),
    );
  }
}
