import { DEFAULT_TARGET } from "../../src/base/index.ts";
import type { Server } from "../compaction/server.ts";
import { FORMER, MIXED, STATE } from "../compaction/writers.ts";
import type { DiskCall } from "../disk/faults.ts";
import { BUSY, type YearsSite } from "./site.ts";

/** The files that only a merge or the installation of a piece uses. */
export const SPARSE_FILE = /\.(merge|piece)(\.tmp)?$|\.\d+-\d+\.tmp$/;
const BUSY_BYTES_MAX = 1_200;
const TRANSACTION_TIMEOUT_MS = 3_000;

/** Adds the clients and the faults of this subject to a storm of `compaction`. Rates are per simulated minute. */
export function startTraffic(site: YearsSite): void {
  const { stage, writers, readers, operator } = site;
  const record = (bytesMax: number) => [writers.value(0, stage.below(bytesMax))];
  stage.every(stage.pick(600, 1_200), () => void writers.append(BUSY, record(BUSY_BYTES_MAX)));
  stage.every(stage.pick(20, 60), () => void writers.append(FORMER, record(100)));
  stage.every(120, () => void site.expire(stage.pick(0, 0, 5)));
  stage.every(stage.pick(40, 150), () => void operator.erase(stage.pick(BUSY, BUSY, BUSY, FORMER)));
  stage.every(40 * stage.servers.length, () => void operator.reclaim(stage.anyServer));
  stage.every(
    200,
    () => void readers.readOnce(stage.anyServer, stage.pick(FORMER, BUSY, DEFAULT_TARGET)),
  );
  void transact(site);
  const crashShare = stage.pick(0, 0.003, 0.01);
  for (const server of stage.servers) {
    server.machine.diskWatchers.add((call) => aimAt(site, server, call, crashShare));
  }
}

/** The records of a transaction, its end and their removal are mostly in different segments. */
async function transact({ stage, writers }: YearsSite): Promise<void> {
  // The storm begins in the next event.
  await stage.sleep(0);
  while (stage.isStormy) {
    const transaction = await writers.init("years", TRANSACTION_TIMEOUT_MS);
    await stage.sleep(50);
    if (transaction === undefined) continue;
    for (const to of stage.pick([FORMER], [BUSY], [BUSY], [FORMER, BUSY])) {
      await writers.append(to, [writers.value(0)], transaction);
    }
    await stage.sleep(stage.below(stage.pick(300, 1_500)));
    await writers.end(transaction, stage.chance(0.3));
  }
}

/** A merge takes milliseconds, so crashes and reads at random moments rarely meet one. */
function aimAt(
  { stage, readers }: YearsSite,
  server: Server,
  { path }: DiskCall,
  crashShare: number,
): void {
  if (!stage.isStormy || !SPARSE_FILE.test(path)) return;
  const { cluster, world } = stage;
  const { machine } = server;
  if (stage.chance(0.03)) {
    const target = stage.pick(FORMER, FORMER, STATE, MIXED, DEFAULT_TARGET);
    world.after(0, () => void readers.readOnce(server, target));
  }
  if (!stage.chance(crashShare)) return;
  world.after(stage.below(4), () => {
    if (!machine.isUp) return;
    stage.count("crashesInSteps");
    cluster.crash(machine, stage.pick("kill", "power"));
    cluster.restartLater(machine, 100);
  });
}
