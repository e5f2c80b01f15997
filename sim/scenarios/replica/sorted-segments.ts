import type { Violation } from "../../checkers/index.ts";
import { restartAll } from "../../harness/index.ts";
import { untilFreed } from "../../replica/freed-space.ts";
import { DIRECTORY } from "../../replica/machine.ts";
import { ReplicaLab } from "./replica-lab.ts";

const TOPICS = ["kept", "a", "b"] as const;
/** Enough for two segments. */
const ROUNDS = 200;
const VALUE_BYTES = 60;
/** Each server searches for segments to sort in this time. */
const SORT_MS = 3_000;
/** Several retries of a sort. */
const RETRIES_MS = 70_000;
/** The new file of a sort, and the first index of its segment. */
const SORTED_COPY = /(\d{20})\.\d+\.log\.rewrite\.tmp$/;

/** One record at a time, so that each has a fence, which the sort drops. */
async function appendInterleaved(lab: ReplicaLab): Promise<void> {
  const { appends } = lab.replica(await lab.leader());
  for (let round = 0; round < ROUNDS; round++) {
    for (const topic of TOPICS) {
      const to = { topic, partition: 0, create: true };
      await lab.answer(appends.append({ value: Buffer.alloc(VALUE_BYTES, round) }, { to }));
    }
  }
  await lab.run(SORT_MS);
  lab.expect("V2", "sorts" in lab.cluster.counts, "no segment is sorted");
}

/**
 * Most records of sorted segments are removed, and the servers restart before they free the space. The files are
 * shorter than the originals, although they still have all records.
 */
export async function removedAfterSort(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3, { sorts: true, tiny: false });
  await appendInterleaved(lab);
  const { retention } = lab.replica(await lab.leader());
  for (const topic of TOPICS.slice(1)) {
    await lab.answer(retention.removeBefore({ topic, partition: 0 }, ROUNDS));
  }
  await restartAll(lab);
  await untilFreed(lab);
  lab.expect("V2", "waitsForFreedSpace" in lab.cluster.counts, "nothing was left to free");
  return lab.violations;
}

/** A sort is the first to meet the damage of a segment. No client reads it, and the scrub is an hour away. */
export async function damageBeforeSort(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3, { sorts: true, tiny: false });
  const machine = await lab.follower();
  machine.diskWatchers.add(({ path }) => {
    const stem = SORTED_COPY.exec(path)?.[1];
    if (stem === undefined || machine.wasDamaged) return;
    const { medium } = machine.disk;
    const segment = `${DIRECTORY}/${stem}.log`;
    // In the first entry, after a fence.
    medium.flipBit(segment, 8 * 100);
    lab.cluster.noteDamage(machine, "flipped bit before a sort");
  });
  await appendInterleaved(lab);
  lab.expect("V2", machine.wasDamaged, "the follower has begun no sort");
  await lab.run(RETRIES_MS, () => "repairs" in lab.cluster.counts);
  lab.expect("I10", "repairs" in lab.cluster.counts, "the damage is not repaired");
  return lab.violations;
}
