import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { TopicSettings } from "#base";
import type { Replica } from "../replica.ts";

/** A round is due forevery record that is older than a millisecond. */
export const COMPACT_AT_ONCE: TopicSettings = {
  "cleanup.policy": "compact",
  "max.compaction.lag.ms": "1",
};

/** Runs rounds on a leader with a real clock, until the first partition of a topic has no uncompacted records. */
export async function compactWhole(
  replica: Pick<Replica, "topicTable"> & {
    readonly compaction: Pick<Replica["compaction"], "look">;
  },
  topic: string,
): Promise<void> {
  const partition = replica.topicTable.named(topic)?.partitions[0] ?? assert.fail("no such topic");
  // The pause after a round grows with the round's duration, so a slow machine needs more attempts.
  const deadline = AbortSignal.timeout(30_000);
  while (partition.ownLowestOffset < partition.stableOffset) {
    assert.ok(!deadline.aborted, "a round reaches the end");
    await sleep(3);
    await replica.compaction.look();
  }
}
