/** Lets a test server discard all unfinished work. Consumer groups and cron schedules are not deleted. */
import { randomId } from "#base";
import { endLease, resetRate } from "#groups/consumers/core";
import type { Due, Group, Source } from "#groups/consumers/core";
import type { ActiveGroups } from "./active-groups.ts";
import type { DelayedTopic } from "./delays/delayed-topic.ts";
import type { Delays } from "./delays/delays.ts";
import { FIRST } from "./delays/listing.ts";
import { decodePending } from "./delays/stored.ts";
import type { Leadership } from "./leadership.ts";
import * as limits from "./limits.ts";
import { partitionsOf } from "./progress.ts";

export async function clearWork(leadership: Leadership): Promise<void> {
  const { groups, delays } = leadership;
  // Reset the groups first, which invalidates their leases. Otherwise a worker's result could add new delayed records
  // after the existing ones have been dropped.
  await Promise.all(
    Array.from(groups.core.all(), (group) => leadership.command(() => skipToEnd(groups, group))),
  );
  const topics = [...groups.deps.topics.listed.names].flatMap(
    (name) => delays.topics.find(name) ?? [],
  );
  for (const topic of topics) {
    await dropDelayed(delays, topic);
    await dropIds(delays, topic);
  }
}

/**
 * Resets the group to the end of its topic. The reset changes the group's epoch, so the leader rejects the results and
 * outputs of handlers that are still running.
 */
function skipToEnd(groups: ActiveGroups, group: Group): void {
  if (!groups.refresh(group)) return;
  const { core, deps } = groups;
  const logs = partitionsOf(deps.topics, group);
  core.grow(group, logs.length);
  for (const { lanes } of group.sources) for (const lane of lanes.values()) endLease(lane);
  if (group.dead.redriveTopicId !== 0) core.forgetRedrive(group);
  const ends = new Map(
    logs.map((log) => [group.partitions[log.partition] as Source, log.stableOffset]),
  );
  core.reset(group, ends, group.order, randomId(deps.random));
  resetRate(group);
  group.wake();
}

async function dropDelayed(delays: Delays, topic: DelayedTopic): Promise<void> {
  const { records, listing } = topic;
  for (let from: Due | undefined = FIRST; from !== undefined;) {
    const query = { from, limit: limits.clearedPerEntryMax, onlySchedules: false };
    const { positions, next } = await listing.positions(query);
    const terms = await records.read(positions, (cursor) => decodePending(cursor).terms);
    const delayed = positions.filter(({ offset }) => terms.get(offset)?.cron === undefined);
    if (delayed.length > 0) {
      await delays.write(
        topic,
        delayed.map(({ key }) => records.tombstone(key)),
      );
    }
    from = next;
  }
}

async function dropIds(delays: Delays, topic: DelayedTopic): Promise<void> {
  const { markers, rows } = topic;
  await rows?.loaded();
  await markers.until(() => markers.table.isComplete, undefined);
  const all = markers.table
    .earliest(() => true)
    .map(({ key }) => markers.tombstone(key))
    .concat(rows?.cleared() ?? []);
  if (rows !== undefined) rows.isClearing = true;
  try {
    while (all.length > 0) await delays.write(topic, all.splice(0, limits.clearedPerEntryMax));
  } finally {
    if (rows !== undefined) rows.isClearing = false;
  }
}
