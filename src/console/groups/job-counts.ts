import { hasCode, stuckKeysOf } from "#base";
import type { JobCounts } from "#clients/browser";
import { usePoll } from "../state/poll.ts";
import { log } from "../state/server.ts";
import type { Queue } from "./job-sources.ts";

export interface Counts {
  /** Without the leader's counts, `waiting` and `delayed` are unknown. */
  readonly byState: Partial<JobCounts>;
  /** Whether the leader can cancel jobs in bulk. It is assumed if the client may not ask for counts. */
  readonly cancelsAll: boolean;
}

/** Falls back to the group's description, which needs neither a recent leader nor the `consume` permission. */
export function useCounts(queue: Queue): Counts {
  const { group, topic } = queue;
  const mayCount = queue.may.get(topic.topic)?.consume === true;
  const { data, error } = usePoll(
    mayCount ? JSON.stringify([group, topic.topic]) : undefined,
    (signal) => log.topic(topic.topic, { partition: "all" }).jobCounts(group, { signal }),
  );
  if (data !== undefined && !hasCode(error, "UNKNOWN_METHOD")) {
    return { byState: data, cancelsAll: true };
  }
  return {
    byState: { active: topic.leasedRecords, retrying: stuckKeysOf(topic), dead: topic.deadRecords },
    cancelsAll: !mayCount,
  };
}
