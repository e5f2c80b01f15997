/** The end of a storm on simulated disks. The subject checks its records before and after it. */
import { below } from "../../src/base/index.ts";
import { type Play, restartAll } from "../harness/index.ts";
import type { DiskMachine } from "./machine.ts";
import {
  appendEntry,
  damageRunning,
  type DiskCluster,
  isolateLeader,
  ISOLATION_MS,
} from "./storage-faults.ts";

const ATTEMPTS_MAX = 30;
/** A scan and an attempt to repair. */
const REPAIR_MS = 1_500;

/** Causes a truncation and a repair if the storm had none, and then restarts. */
export async function finale(play: Play<DiskCluster>): Promise<void> {
  const { cluster, world } = play;
  const random = world.random("finale");
  await causeOnce(play, "truncations", async (attempt) => {
    // Election timeouts have grown if the storm's disks were slow.
    isolateLeader(cluster, attempt * ISOLATION_MS);
    await play.run(attempt * ISOLATION_MS);
  });
  await causeOnce(play, "repairs", async () => {
    const members = cluster.members();
    const victim =
      members.find(({ wasDamaged }) => wasDamaged) ?? members[below(random, members.length)];
    appendEntry(cluster.leader() as DiskMachine);
    damageRunning(cluster, victim as DiskMachine, random);
    await play.run(REPAIR_MS);
  });
  await restartAndVerify(play);
}

/** I10: after the restart, only a damaged disk has damaged entries, and those are repaired. */
export async function restartAndVerify(play: Play<DiskCluster>): Promise<void> {
  await restartAll(play);
  for (const machine of play.cluster.members()) {
    const { name, log, wasDamaged } = machine;
    if (play.violations.length > 0) return;
    const found = log && (await play.answer(log.repairs.verify()));
    play.expect("I11", found !== undefined, `${name} cannot verify its log`);
    const files = [...(found?.keys() ?? [])];
    play.expect("I10", wasDamaged || files.length === 0, `${name} finds damage in ${files.join()}`);
    await untilAgreed(play);
  }
}

async function causeOnce(
  play: Play<DiskCluster>,
  event: string,
  cause: (attempt: number) => Promise<void>,
): Promise<void> {
  const { cluster, violations } = play;
  for (let attempt = 1; attempt <= ATTEMPTS_MAX; attempt++) {
    await untilAgreed(play);
    if (violations.length > 0 || event in cluster.counts || cluster.members().length < 3) return;
    await cause(attempt);
  }
}

function untilAgreed(play: Play): Promise<void> {
  const { cluster } = play;
  return play.until("all members agree", () => cluster.hasConverged(), cluster.settleMs);
}
