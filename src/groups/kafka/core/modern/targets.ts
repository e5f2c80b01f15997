/**
 * Keeps the targets of the members in line with the subscriptions and the topics.
 *
 * Targets are not stored, so a join writes one member instead of all. A new leader computes them again, and both
 * assignors return a finished assignment unchanged. After an election during a rebalance, the remaining partitions can
 * go to other members than planned.
 */
import { type GroupContext, RESUME } from "../context.ts";
import * as limits from "../limits.ts";
import { byText } from "../table.ts";
import { ASSIGNORS } from "./assignors.ts";
import { type AssignableTopic, type ModernGroup, PARTITION_BYTES, subscribedBy } from "./group.ts";
import type { PartitionKey } from "./partitions.ts";

/** Call this when members or subscriptions have changed. */
export function outdateTargets(group: GroupContext, modern: ModernGroup): void {
  group.generation += 1;
  modern.isOutdated = true;
}

/**
 * Runs one step of the target computation, which completes it for most groups. Members learn of changes only through
 * heartbeats, so heartbeats also trigger the topic lookup, and no topic change event is needed.
 */
export function updateTargets(group: GroupContext, modern: ModernGroup): void {
  const isDue = modern.isOutdated || group.nowMs - modern.lookedUpAtMs >= limits.groupLookUpEveryMs;
  // A running computation is completed first. Otherwise, frequent changes would prevent any result.
  if (isDue) modern.computation ??= compute(group, modern);
  for (
    let left = limits.groupWorkUnitsPerStep;
    left > 0 && modern.computation !== undefined;
    left--
  ) {
    if (modern.computation.next().done === true) modern.computation = undefined;
  }
  if (isAssigning(modern)) group.deadlines.set(RESUME, group.nowMs + 1);
}

export function isAssigning({ isOutdated, computation }: ModernGroup): boolean {
  return isOutdated || computation !== undefined;
}

function* compute(group: GroupContext, modern: ModernGroup): Generator<void, void> {
  let hasChanged = modern.isOutdated || modern.isTooLarge;
  modern.isOutdated = false;
  modern.lookedUpAtMs = group.nowMs;
  const topics = new Map<string, AssignableTopic>();
  let count = 0;
  for (const name of modern.subscribers.topics) {
    yield;
    const topic = group.host.topicNamed(name);
    const known = modern.topics.get(name);
    hasChanged ||= topic?.id !== known?.id || topic?.partitionCount !== known?.partitionCount;
    if (topic === undefined) continue;
    topics.set(name, { id: topic.id, partitionCount: topic.partitionCount });
    count += topic.partitionCount;
  }
  if (!hasChanged) return;
  const growth = (count - modern.partitionCount) * PARTITION_BYTES;
  modern.isTooLarge = !group.host.quota.admitsHeld(group, growth);
  if (modern.isTooLarge) return;
  modern.topics = topics;
  modern.partitionCount = count;
  yield* assign(group, modern);
}

function* assign(group: GroupContext, modern: ModernGroup): Generator<void, void> {
  const assignments = Array.from(modern.members.values(), (member) => {
    const { instanceId } = member.settings;
    // The order determines the ranges, so it must be stable across elections and restarts of static members.
    const order = instanceId === null ? `1${member.id}` : `0${instanceId}`;
    return { member, order, before: member.target, after: new Set<PartitionKey>() };
  }).sort((a, b) => byText(a.order, b.order));
  const subscribed = new Map<string, AssignableTopic & { subscribers: number[] }>();
  for (const [at, { member }] of assignments.entries()) {
    for (const name of subscribedBy(member.settings)) {
      yield;
      const topic = modern.topics.get(name);
      const subscribers = subscribed.get(name)?.subscribers;
      if (topic === undefined || subscribers?.at(-1) === at) continue;
      if (subscribers === undefined) subscribed.set(name, { subscribers: [at], ...topic });
      else subscribers.push(at);
    }
  }
  yield* ASSIGNORS[modern.assignor](assignments, [...subscribed.values()]);
  let isSame = true;
  for (const { before, after } of assignments) {
    isSame &&= before.size === after.size;
    for (const key of before) {
      isSame &&= after.has(key);
      yield;
    }
  }
  if (isSame) return;
  // A member that loses a partition must get a higher epoch, which fences its commits.
  if (assignments.some(({ member }) => member.epoch === group.generation)) group.generation += 1;
  for (const { member, after } of assignments) member.target = after;
}
