/**
 * Restores a copy of the archive, and checks what the retention of the new cluster deletes.
 *
 * - U7: a job that the restore lost is `unknown`, even if another job has its offset. Earlier jobs keep their state.
 */
import { encodeBatch, ProglogError } from "../../src/base/index.ts";
import type { Entry, JobPosition } from "../../src/base/index.ts";
import { ProducerTable, recoverAlone, Replica } from "../../src/cluster/replica/index.ts";
import {
  abortOpenTransactions,
  appendLaterErasures,
  Downloads,
  planRestore,
  raiseToBaseLevel,
  restoreLog,
} from "../../src/storage/archive/index.ts";
import { Log } from "../../src/storage/log/index.ts";
import { Bucket, NO_STORE_FAULTS } from "../archive/bucket.ts";
import { worldsError } from "../compaction/stage.ts";
import { FaultDisk } from "../disk/index.ts";
import { Process } from "../world/index.ts";
import { QueueChecker } from "./checker.ts";
import { GROUP_OF, jobName, MAILS, valueOf } from "./jobs.ts";
import { serve, type Served, TOTAL_LIMIT } from "./server.ts";
import type { Stage } from "./stage.ts";

const DIRECTORY = "/log";
const REPLICA_ID = 7;
const LINEAGE = { clusterId: "restored", formerIds: ["c"] };
/** How many jobs are looked up on each side of the restored moment. */
const JOBS_CHECKED = 8;
const QUIET = { scrubBytesPerSecond: 0, reclaimBytesPerSecond: 0, freeBytesMin: 0 };

export interface RestoreCheck {
  readonly hasErasures?: boolean;
  /** Gets the entries after the restored ones. */
  readonly committed: (entry: Entry) => void;
  readonly check: (served: Served) => Promise<void>;
}

export async function restoreRecent(stage: Stage): Promise<void> {
  const { objects, cluster } = stage;
  const index = (objects.head?.packsEnd ?? 0) - 1 - stage.below(20);
  if (cluster.fullLog.entryAt(index) === undefined) return;
  const checker = checkerAt(stage, index);
  await restoreTo(stage, index, {
    committed: (entry) => checker.committed(entry),
    check: (served) => checkJobs(stage, served, checker),
  });
}

/** Runs a single server on the restored log, beside the cluster. */
export async function restoreTo(stage: Stage, index: number, checker: RestoreCheck): Promise<void> {
  const { world, objects } = stage;
  const name = `restore at ${world.nowMs}`;
  const random = world.random(name);
  const process = new Process(world, random, 0);
  process.begin();
  const { clock } = process;
  const bucket = new Bucket(world, name, NO_STORE_FAULTS, objects.store.copy());
  const ports = {
    store: Downloads.of({ store: bucket.clientOf(process), clock, random }),
    clock,
    random,
  };
  try {
    const plan = await planRestore({ ...ports, target: { kind: "index", index } });
    const disk = new FaultDisk({ random, callsMax: 0 });
    await disk.makeDirectory(DIRECTORY);
    const open = (state: ProducerTable): Promise<Log> =>
      Log.open({ ...QUIET, directory: DIRECTORY, disk, clock, random, state });
    const filled = await open(new ProducerTable());
    await restoreLog({ ...ports, plan, log: filled });
    follow(filled, checker);
    await recoverAlone(filled, { name: "one", replicaId: REPLICA_ID }, clock.now(), LINEAGE);
    raiseToBaseLevel(filled, clock.now());
    if (checker.hasErasures === true) {
      await appendLaterErasures({ ...ports, plan, log: filled, nowMs: clock.now() });
    }
    await abortOpenTransactions(filled, clock.now());
    await filled.close();
    const producers = new ProducerTable();
    const log = await open(producers);
    follow(log, checker);
    const schedule = (task: () => void): void => void clock.after(0, task);
    const replica = await Replica.start({
      replicaId: REPLICA_ID,
      describe: () => ({
        clusterId: LINEAGE.clusterId,
        id: "one",
        rpcAddress: "",
        httpAddress: "",
        fsyncRelaxed: false,
      }),
      log,
      producers,
      clock,
      random,
      schedule,
      totalRetention: TOTAL_LIMIT,
    });
    // Retention runs before the groups have started, while they load, and afterwards.
    await replica.retention.look();
    const served = serve(replica, clock, random, { jobRowsMax: stage.jobRowsMax });
    const { consumers, coordinator } = served;
    await Promise.all([replica.retention.look(), consumers.loaded(), coordinator.loaded()]);
    await stage.sleep(1_500);
    await replica.retention.look();
    await checker.check(served);
    stage.count("restores");
  } catch (error) {
    // The archive no longer has that moment.
    if (!(error instanceof ProglogError) || error.code !== "INVALID_ARGUMENT") throw error;
  } finally {
    process.end();
  }
}

async function checkJobs(stage: Stage, served: Served, checker: QueueChecker): Promise<void> {
  const { acknowledged, handled } = stage.history;
  const kept = acknowledged.filter(({ topic, id }) => checker.jobs.has(topic, id));
  const lost = acknowledged.filter(({ topic, id }) => !checker.jobs.has(topic, id));
  const jobs = await served.consumers.jobs();
  for (const job of [...lost.slice(0, JOBS_CHECKED), ...kept.slice(-JOBS_CHECKED)]) {
    const { topic, id, position } = job;
    const { partition = 0, offset } = position;
    const stateAt = async (at: JobPosition): Promise<string> => {
      const caller = { subject: "", mayReadLetters: () => true };
      const report = await jobs
        .stateOf({ group: GROUP_OF[topic], topic }, at, caller)
        .catch(worldsError);
      if (report instanceof Error) expect(false, `cannot be looked up: ${report.message}`);
      return report instanceof Error ? report.code : report.state;
    };
    const expect = (holds: boolean, what: string): void => {
      if (!holds) stage.cluster.report("U7", `after a restore, ${jobName(topic, id)} ${what}`);
    };
    if (lost.includes(job)) {
      // The restore can also have lost the partition.
      if (partition < (checker.topics.named(topic)?.partitions.length ?? 0)) {
        const batch = encodeBatch([{ value: valueOf(0) }], { nowMs: stage.world.clock().now() });
        const to = { topic, partition };
        const other = await served.replica.appends.appendBatch(batch, { to }).catch(worldsError);
        if ("baseOffset" in other && other.baseOffset >= (offset ?? 0)) stage.count("replacedJobs");
      }
      const state = await stateAt(position);
      expect(state === "unknown", `is lost, but reads ${state}`);
    } else {
      const before = await stateAt({ partition, offset });
      const state = await stateAt(position);
      // A lease can expire between the lookups.
      const isSame = state === before || before !== (await stateAt({ partition, offset }));
      expect(isSame, `reads ${state}, but its offset reads ${before}`);
      // No command or dead letter obscures the outcome of a mail.
      const hasRun = handled.has(jobName(topic, id));
      const isTrue = state !== "unknown" && (state !== "finished" || hasRun);
      expect(topic !== MAILS || isTrue, `reads ${state}`);
      if (state === "finished") stage.count("finishedAfterRestores");
    }
  }
}

function checkerAt(stage: Stage, index: number): QueueChecker {
  const { fullLog, report } = stage.cluster;
  let isRestored = false;
  const checker = new QueueChecker(
    stage.history,
    (rule, message) => report(rule, `after a restore to index ${index}, ${message}`),
    (event) => isRestored && event.startsWith("removals.") && stage.count("removalsAfterRestores"),
    index,
  );
  for (let at = 1; at <= index; at++) checker.committed(fullLog.entryAt(at) as Entry);
  isRestored = true;
  return checker;
}

/** A sole voter without faults commits all that it appends. */
function follow(log: Log, checker: RestoreCheck): void {
  const append = log.append.bind(log);
  log.append = (entry) => {
    checker.committed(entry);
    append(entry);
  };
}
