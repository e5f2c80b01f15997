/** Counts a group's jobs by state, from its lanes and the log's index. It reads no record of the topic. */
import type { JobCountsResponse } from "#base";
import { countJobs, within } from "#groups/consumers/core";
import type { JobFacts } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { ConsumerKey } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { logOf } from "../gone-heads.ts";
import { countLetters, deadRecordsOf } from "../progress.ts";
import type { JobHost } from "./job-host.ts";

export async function jobCountsOf(
  host: JobHost,
  key: ConsumerKey,
  signal: AbortSignal | undefined,
): Promise<JobCountsResponse> {
  const countDelayed = await host.delays.topics.find(key.topic)?.listing.counter(signal);
  // Both counts are taken between two entries, so a job that is being released is counted once.
  return host.whenCommitted(() => {
    const counts = countsInGroup(host.groups, key);
    return { ...counts, delayed: counts.delayed + (countDelayed?.() ?? 0) };
  });
}

export function factsOf({ deps: { topics }, waitingResults }: ActiveGroups): JobFacts {
  return {
    handledTo: (lane) => waitingResults.handledTo(lane),
    countRecords(source, offsets) {
      const log = logOf(topics, source);
      return log ? countLetters(topics, log, within(offsets, log.lowestOffset, Infinity)) : 0;
    },
  };
}

function countsInGroup(
  groups: ActiveGroups,
  { group: name, topic }: ConsumerKey,
): JobCountsResponse {
  const { topics } = groups.deps;
  const group = groups.find(name, topic);
  const facts = factsOf(groups);
  const counts = { waiting: 0, delayed: 0, active: 0, retrying: 0, dead: 0 };
  for (let partition = 0; partition < (topics.named(topic)?.partitionCount ?? 1); partition++) {
    const log = findPartition(topics, { topic, partition });
    const source = group?.partitions[partition];
    const { lowestOffset: from, stableOffset: to } = log;
    if (source === undefined) counts.waiting += countLetters(topics, log, [{ from, to }]);
    else countJobs(source, to, facts, counts);
  }
  if (group === undefined) return counts;
  const { dead } = group;
  if (dead.redriveTo > 0 && logOf(topics, dead) !== undefined) {
    countJobs(dead, dead.redriveTo, facts, counts);
  }
  if (groups.deadTopics.rejection(group) === undefined) counts.dead = deadRecordsOf(topics, group);
  return counts;
}
