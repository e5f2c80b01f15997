/** X4: removed records leave the disks in the end, without a request, and although the servers restart meanwhile. */
import { chance } from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import { FENCE_BYTES } from "../../src/storage/log/index.ts";
import { type Play, restartAll } from "../harness/index.ts";
import type { ReplicaCluster } from "./cluster.ts";
import { segmentNames } from "./disk-log.ts";
import type { FullLog } from "./full-log.ts";
import { DIRECTORY, type ReplicaMachine } from "./machine.ts";

/** The manual promises a quarter. The rest allows for the server's estimates. */
const REMOVED_FRACTION_MAX = 0.35;
/** The other partitions keep the segments from being deleted as a whole. */
const EMPTIED_SHARE = 0.7;
/** Several passes, a wait for expiring records, and a retry. */
const FREE_MS = 90_000;
const LOOK_MS = 1_000;
const INTERNAL_PREFIX = "__proglog_";

export interface Exemptions {
  /** Topics that must keep their records. */
  readonly keptTopics?: readonly string[];
  /** The first entry that the archive may still need. */
  readonly heldIndex?: () => number;
}

/** The last phase of a storm: empties some partitions, restarts all members, and waits for the space. */
export async function removeAndFree(
  play: Play<ReplicaCluster>,
  { keptTopics = [], heldIndex }: Exemptions = {},
): Promise<void> {
  const { replica } = play.cluster.leader() ?? {};
  if (replica === undefined || play.violations.length > 0) return;
  const random = play.world.random("last removals");
  const targets = [...replica.topicTable.all].flatMap(({ name, partitions }) =>
    partitions.map((_, partition) => ({ topic: name, partition })),
  );
  const removals = targets
    .filter(
      ({ topic }) =>
        !topic.startsWith(INTERNAL_PREFIX) &&
        !keptTopics.includes(topic) &&
        chance(random, EMPTIED_SHARE),
    )
    .map((of) => replica.retention.removeBefore(of, recordsAt(replica, of)?.highWatermark ?? 0));
  if (removals.length === 0) return;
  await play.answer(Promise.all(removals));
  await restartAll(play);
  await untilFreed(play, heldIndex);
}

export async function untilFreed(
  play: Play<ReplicaCluster>,
  heldIndex = (): number => Infinity,
): Promise<void> {
  const { cluster, world } = play;
  const endMs = world.nowMs + FREE_MS;
  for (let looks = 0; play.violations.length === 0; looks++) {
    const [unfreed] = cluster
      .members()
      .flatMap((machine) => unfreedOf(machine, cluster.fullLog, heldIndex()));
    if (unfreed === undefined) return;
    if (looks === 0) cluster.count("waitsForFreedSpace");
    play.expect("X4", world.nowMs < endMs, `after ${FREE_MS} ms without faults, ${unfreed}`);
    await play.run(LOOK_MS);
  }
}

/** Describes each closed segment before `heldIndex` that the server must free. */
function unfreedOf(
  { name, disk, log }: ReplicaMachine,
  fullLog: FullLog,
  heldIndex: number,
): string[] {
  if (log === undefined) return [];
  const files = segmentNames(disk, DIRECTORY, "volatile");
  return files.slice(0, -1).flatMap((file, at) => {
    if (Number.parseInt(files[at + 1] as string, 10) > heldIndex) return [];
    const bytes = disk.medium.bytes(`${DIRECTORY}/${file}`);
    const removedBytes = fullLog.removedBytesIn(bytes);
    // A rewrite can add a fence, and is then discarded because it would enlarge a tiny segment.
    if (removedBytes - FENCE_BYTES <= REMOVED_FRACTION_MAX * bytes.length) return [];
    return `${removedBytes} of the ${bytes.length} bytes of ${file} on ${name} are removed records`;
  });
}
