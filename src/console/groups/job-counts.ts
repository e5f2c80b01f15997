import { stuckKeysOf } from "#base";
import type { JobCounts } from "#clients/browser";
import { usePoll } from "../state/poll.ts";
import { log } from "../state/server.ts";
import type { Queue } from "./job-sources.ts";

export interface Counts {
  /** Without the leader's counts, `waiting` and `delayed` are unknown. */
  readonly byState: Partial<JobCounts>;
  /** Whether the leader's counts have been requested, but have not arrived. */
  readonly isLoading: boolean;
}

/** Falls back to the group's description, which does not need the `consume` permission. */
export function useCounts(queue: Queue): Counts {
  const { group, topic } = queue;
  const mayCount = queue.may.get(topic.topic)?.consume === true;
  const { data } = usePoll(mayCount ? JSON.stringify([group, topic.topic]) : undefined, (signal) =>
    log.topic(topic.topic, { partition: "all" }).jobCounts(group, { signal }),
  );
  if (data !== undefined) return { byState: data, isLoading: false };
  return {
    byState: { active: topic.leasedRecords, retrying: stuckKeysOf(topic), dead: topic.deadRecords },
    isLoading: mayCount,
  };
}
