/** Restores a copy of the archive, and checks what the retention of the new cluster deletes. */
import { ProglogError } from "../../src/base/index.ts";
import type { Entry } from "../../src/base/index.ts";
import { ProducerTable, recoverAlone, Replica } from "../../src/cluster/replica/index.ts";
import {
  abortOpenTransactions,
  Downloads,
  planRestore,
  restoreLog,
} from "../../src/storage/archive/index.ts";
import { Log } from "../../src/storage/log/index.ts";
import { Bucket, NO_STORE_FAULTS } from "../archive/bucket.ts";
import { FaultDisk } from "../disk/index.ts";
import { Process } from "../world/index.ts";
import { QueueChecker } from "./checker.ts";
import { serve, TOTAL_LIMIT } from "./server.ts";
import type { Stage } from "./stage.ts";

const DIRECTORY = "/log";
const REPLICA_ID = 7;
const QUIET = { scrubBytesPerSecond: 0, reclaimBytesPerSecond: 0, freeBytesMin: 0 };

export async function restoreRecent(stage: Stage): Promise<void> {
  const { world, objects, cluster } = stage;
  const index = (objects.head?.packsEnd ?? 0) - 1 - stage.below(20);
  if (cluster.fullLog.entryAt(index) === undefined) return;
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
    const checker = checkerAt(stage, index);
    follow(filled, checker);
    await recoverAlone(filled, { name: "one", replicaId: REPLICA_ID }, clock.now());
    await abortOpenTransactions(filled, clock.now());
    await filled.close();
    const producers = new ProducerTable();
    const log = await open(producers);
    follow(log, checker);
    const schedule = (task: () => void): void => void clock.after(0, task);
    const replica = await Replica.start({
      replicaId: REPLICA_ID,
      describe: () => ({
        clusterId: "c",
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
    const { consumers, coordinator } = serve(replica, clock, random);
    await Promise.all([replica.retention.look(), consumers.loaded(), coordinator.loaded()]);
    await stage.sleep(1_500);
    await replica.retention.look();
    stage.count("restores");
  } catch (error) {
    // The archive no longer has that moment.
    if (!(error instanceof ProglogError) || error.code !== "INVALID_ARGUMENT") throw error;
  } finally {
    process.end();
  }
}

function checkerAt(stage: Stage, index: number): QueueChecker {
  const { fullLog, report } = stage.cluster;
  let isRestored = false;
  const checker = new QueueChecker(
    (rule, message) => report(rule, `after a restore to index ${index}, ${message}`),
    () => isRestored && stage.count("removalsAfterRestores"),
  );
  for (let at = 1; at <= index; at++) checker.committed(fullLog.entryAt(at) as Entry);
  isRestored = true;
  return checker;
}

/** A sole voter without faults commits all that it appends. */
function follow(log: Log, checker: QueueChecker): void {
  const append = log.append.bind(log);
  log.append = (entry) => {
    checker.committed(entry);
    append(entry);
  };
}
