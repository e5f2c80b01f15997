/** The work that remains for the workers. Only a test server uses this. */
import {
  hasCapacityForLane,
  hasPrioritizedLanes,
  hasReadyTenants,
  hasReservedLane,
  hasRoomForRows,
  nextRedrivenPlace,
  tokenOf,
} from "#groups/consumers/core";
import type { Group, Source } from "#groups/consumers/core";
import type { ActiveGroups } from "../active-groups.ts";
import * as limits from "../limits.ts";
import { roomIn } from "../options.ts";
import { partitionsOf, topicOf, workerProgressOf } from "../admin/descriptions.ts";

export interface GroupName {
  readonly topic: string;
  readonly group: string;
}

export interface RunningHandler {
  /** The lease's token, which is stable across leader changes. */
  readonly id: string;
  readonly text: string;
}

export interface GroupActivity extends GroupName {
  readonly running: readonly RunningHandler[];
  /** Whether a worker with a free slot would get a record now, or at `throttledUntilMs`. */
  readonly hasRecords: boolean;
  /** Whether a worker would get a record if the group were not paused. */
  readonly hasPausedRecords: boolean;
  readonly hasPolls: boolean;
  /** When `ratePerSecond` allows the next record; undefined if it does now. */
  readonly throttledUntilMs: number | undefined;
  /** The time of the earliest pending retry, or Infinity if there is none. */
  readonly retryAtMs: number;
  /** Why records are not delivered, if the leader knows. */
  reasons(): string[];
}

/** All times are in ms since 1970. */
export interface Activity {
  /**
   * Whether the leader is about to build a log entry, or is building or committing one (see `ConsumerRound`). If so,
   * the groups may have uncommitted changes.
   */
  readonly isBusy: boolean;
  /** No delayed record is due before this time. */
  readonly releaseAtMs: number;
  /** The groups with workers. */
  readonly groups: readonly GroupActivity[];
  /** The groups that the test server's workers are about to create: the topic exists, but the group does not yet. */
  readonly starting: readonly GroupName[];
}

/**
 * Reports the remaining work of each group that has workers. The groups in `expected` are known to have running
 * workers, so they are included even if those workers have not contacted this leader yet.
 */
export function activityOf(
  groups: ActiveGroups,
  expected: readonly GroupName[],
): Pick<Activity, "groups" | "starting"> {
  const found = new Set<Group>();
  const starting: GroupName[] = [];
  for (const name of expected) {
    const group = groups.find(name.group, name.topic);
    if (group !== undefined) found.add(group);
    else if (groups.deps.topics.named(name.topic) !== undefined) starting.push(name);
  }
  for (const group of groups.core.all()) {
    if (groups.hasTopic(group) && hasWorkers(groups, group)) found.add(group);
  }
  return { groups: Array.from(found, (group) => groupActivityOf(groups, group)), starting };
}

/**
 * Whether the group has a lease, a waiting poll, or a very recent call, which indicates a worker between two polls. The
 * worker list alone is not enough, because a worker stays on it long after it has exited.
 */
function hasWorkers(groups: ActiveGroups, group: Group): boolean {
  if (groups.pollCountOf(group) > 0 || (group.leaseCount > 0 && hasRunningLease(group))) {
    return true;
  }
  const sinceMs = groups.deps.clock.monotonic() - limits.heldPollKnownMs;
  return [...(groups.peek(group)?.workers.values() ?? [])].some((atMs) => atMs > sinceMs);
}

function hasRunningLease({ sources }: Group): boolean {
  return sources.some(({ lanes }) =>
    [...lanes.values()].some(({ lease }) => lease && lease.abandonedUntilMs === undefined),
  );
}

function groupActivityOf(groups: ActiveGroups, group: Group): GroupActivity {
  const { elapsedMs, wallMs } = group.context;
  const running: RunningHandler[] = [];
  const sleeping = Math.min(
    group.retryingRows.firstAtMs,
    group.postponedRows.firstAtMs,
    wallMs + Math.ceil(group.throttledTenants.firstAtMs - elapsedMs),
  );
  let retryAtMs = group.isPaused ? Infinity : sleeping;
  for (const source of group.sources) {
    for (const lane of source.lanes.values()) {
      const { lease } = lane;
      if (lease === undefined) continue;
      if (lease.abandonedUntilMs !== undefined) {
        retryAtMs = Math.min(retryAtMs, lease.abandonedUntilMs);
        continue;
      }
      const record = `offset ${lane.from} of partition ${Math.max(0, source.partition)} of "${topicOf(source)}"`;
      running.push({
        id: tokenOf(lane, lease),
        text: `a handler of the group "${group.name}" is processing ${record}`,
      });
    }
  }
  const canResume = groups.waitingResults.canResume(group, roomIn(groups.deps.topics));
  const throttledMs = group.rateAllowsAtMs - elapsedMs;
  return {
    topic: group.topic,
    group: group.name,
    running,
    hasRecords:
      group.doomed.first !== undefined ||
      canResume ||
      (!group.isPaused && hasRecords(groups, group)),
    hasPausedRecords: group.isPaused && hasRecords(groups, group),
    hasPolls: groups.pollCountOf(group) > 0,
    throttledUntilMs: throttledMs > 0 ? wallMs + throttledMs : undefined,
    retryAtMs,
    reasons: () => (workerProgressOf(groups, group).waits ?? []).map(({ message }) => message),
  };
}

/**
 * Whether the group has a record that could be leased now. A nonzero lag does not imply this, because the lag includes
 * records that are queued behind a record waiting for a retry.
 */
function hasRecords(groups: ActiveGroups, group: Group): boolean {
  if (groups.waitingResults.isFull(group)) return false;
  const { ready, retries, probes, pass, unread, starved, partitions } = group;
  const lists = [ready, retries, probes, pass, unread, starved];
  if (lists.some(({ first }) => first !== undefined)) return true;
  if (hasPrioritizedLanes(group) || hasReadyTenants(group) || group.dueSources.size > 0) {
    return true;
  }
  if (group.wanted.rangeCount > 0 && (group.dead.held.size === 0 || hasRoomForRows(group, 1))) {
    return true;
  }
  if (partitions.some((source) => nextRedrivenPlace(source) <= source.cursor)) return true;
  const isFull =
    (group.lacksLane && !hasCapacityForLane(group)) ||
    (group.lacksRow && !hasRoomForRows(group, 1));
  const canAdvance = (source: Source | undefined, end: number): boolean =>
    (!isFull || (source !== undefined && hasReservedLane(source))) &&
    (source?.hidden.skip(source.cursor) ?? 0) < end &&
    (group.order !== "partition" || source?.lanes.has(0) !== true);
  return partitionsOf(groups.deps.topics, group).some(({ partition, stableOffset }) =>
    canAdvance(partitions[partition], stableOffset),
  );
}
