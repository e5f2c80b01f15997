import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { TopicSettings } from "#base";
import type { Replica } from "../replica.ts";

/** Settings that make every record due for compaction once it is older than a millisecond. */
export const COMPACT_AT_ONCE: TopicSettings = {
  "cleanup.policy": "compact",
  "max.compaction.lag.ms": "1",
};

/** Compacts a topic's first partition until it has no uncompacted records. Needs a leader with a real clock. */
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
