/** The faults that make the tasks of a running log meet: failed calls, repairs, truncations and shutdowns. */
import { below, ProglogError, type Random } from "../../src/base/index.ts";
import { DISK_CALL_KINDS } from "../disk/faults.ts";
import type { Cluster } from "../harness/index.ts";
import { damageDisk } from "./damage.ts";
import { DIRECTORY, type DiskMachine } from "./machine.ts";

export type DiskCluster = Cluster<DiskMachine>;

/** Enough for an election, unless other faults delay it. */
export const ISOLATION_MS = 1_000;
const SKIPPED_CALLS_MAX = 4;
/** Until the scan, readers and rewrites can be the first to meet the damage. */
const SCAN_DELAY_MS_MAX = 1_000;

/** Injects the faults until `endFaults`. Each has its own random stream, so that a new one does not move the others. */
export function startStorageFaults(cluster: DiskCluster): void {
  const repeat = (
    name: string,
    ratesPerMinute: readonly number[],
    fault: (machine: DiskMachine, random: Random) => void,
  ): void => {
    const random = cluster.world.random(name);
    const stop = cluster.world.every(random, pick(random, ratesPerMinute), () => {
      if (cluster.haveFaultsEnded) stop();
      else fault(pick(random, cluster.machines), random);
    });
  };
  repeat("failed calls", [8, 20, 60], (machine, random) => {
    machine.failCall(pick(random, DISK_CALL_KINDS), below(random, SKIPPED_CALLS_MAX));
  });
  repeat("graceful stops", [0, 3, 8], (machine) => cluster.stop(machine));
  repeat("isolated leaders", [0, 3, 8], () => isolateLeader(cluster));
  repeat("running damage", [0, 0, 10, 20], (machine, random) => {
    if (cluster.members().length < 3) return;
    // More damage to the same disk stays within the fault limit.
    const damaged = cluster.machines.find(({ wasDamaged }) => wasDamaged);
    // Replaced disks and damage at rest need that limit too, and would rarely get their turn.
    const isLimitFree = cluster.swarm.damages === 0 && cluster.swarm.membershipChanges === 0;
    if (damaged !== undefined || (isLimitFree && cluster.mayLoseDisk(machine))) {
      damageRunning(cluster, damaged ?? machine, random);
    }
  });
}

/** Leaves the leader with an entry that it must truncate if another one is elected meanwhile. */
export function isolateLeader(cluster: DiskCluster, isolationMs: number = ISOLATION_MS): void {
  const leader = cluster.leader();
  if (leader === undefined) return;
  cluster.world.note("isolated leader", leader.number);
  cluster.isolate(leader);
  appendEntry(leader);
  cluster.world.after(isolationMs, () => cluster.network.healAll());
}

/** The entry has no records, so the checkers of the clients need not know it. */
export function appendEntry(leader: DiskMachine): void {
  leader.run(() => void leader.replica?.appends.createProducer("fault").catch(allowFailure), true);
}

/** Damages a segment of an open log. A scan then stands in for the scrub, whose next round is an hour away. */
export function damageRunning(cluster: DiskCluster, machine: DiskMachine, random: Random): void {
  if (machine.replica === undefined) return;
  const what = damageDisk(machine.disk, DIRECTORY, random, "segments");
  if (what === undefined) return;
  cluster.noteDamage(machine, `${what} of a running log`);
  cluster.count("runningDamages");
  machine.process.clock.after(below(random, SCAN_DELAY_MS_MAX), () => {
    if (!machine.isStopping) machine.log?.repairs.verify().catch(allowFailure);
  });
}

function allowFailure(error: unknown): void {
  if (!(error instanceof ProglogError) && (error as NodeJS.ErrnoException).code !== "EIO") {
    throw error;
  }
}

function pick<T>(random: Random, of: readonly T[]): T {
  return of[below(random, of.length)] as T;
}
