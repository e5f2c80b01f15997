/** Tries the job migration on a restored data directory. */
import { ProglogError, silentObserver, systemClock } from "#base";
import type { JobCountsResponse, Observer } from "#base";
import { ClusterLog } from "#cluster/replica";
import { Consumers } from "#groups/consumers/driver";
import { offlineSettings, openDataLog, startReplica } from "../data-log.ts";

export interface MigratedGroup extends JobCountsResponse {
  readonly group: string;
  readonly topic: string;
}

function refuse(): Promise<never> {
  return Promise.reject(new ProglogError("UNAVAILABLE", "a check of the migration stores no jobs"));
}

/**
 * Converts the jobs in memory as a leader does, and counts those of each group. The level never rises, so nothing of
 * the result is stored. Throws what would prevent the migration.
 */
export async function checkMigration(
  dataDir: string,
  { observer = silentObserver, signal }: { observer?: Observer; signal?: AbortSignal } = {},
): Promise<MigratedGroup[]> {
  await using data = await openDataLog(offlineSettings(dataDir), { offline: true, observer });
  const { clusterId, name: id } = data.directory.meta;
  const replica = await startReplica(data, {
    describe: () => ({ rpcAddress: "", httpAddress: "", fsyncRelaxed: false, clusterId, id }),
  });
  const gate = { enter: () => undefined, leave: () => undefined };
  const consumers = new Consumers({
    topics: new ClusterLog(replica, { gate, ask: refuse }),
    level: { isReached: () => false, raise: refuse },
    deleteBefore: refuse,
    changeTopic: refuse,
    mayProduce: () => true,
    onLeaderChange: (listener) => replica.onChange(listener),
    isKafkaGroup: () => Promise.resolve(false),
    clock: systemClock,
    observer,
  });
  try {
    const table = await consumers.loaded(signal);
    const jobs = await consumers.jobs(signal);
    const caller = { subject: "", signal, mayReadLetters: () => true };
    const groups: MigratedGroup[] = [];
    for (const group of [...table.names].sort()) {
      for (const topic of table.topicsOf(group)) {
        groups.push({ group, topic, ...(await jobs.counts({ group, topic }, caller)) });
      }
    }
    return groups;
  } finally {
    consumers.close();
    await replica.close();
  }
}
