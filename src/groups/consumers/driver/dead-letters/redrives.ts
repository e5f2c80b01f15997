/** Redrives and discards dead letters for operators and for single jobs. */
import { hashBytes, ProglogError, reported } from "#base";
import type { ChangeGroupResponse, GroupRange, LeasedRecord } from "#base";
import { NO_KEY, reviveWanted, settleLetters } from "#groups/consumers/core";
import type { Group, LetterClaims } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { ConsumerChange, PartitionReader, Topics } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import { attempt } from "../call.ts";
import { originOfLetter } from "./dead-letter.ts";
import { lettersOf } from "./dead-topics.ts";
import { keyOf } from "../delays/stored.ts";
import { isErasedIn, logOf } from "../gone-heads.ts";
import { ticketOfPosition } from "../adding/tickets.ts";
import { countOutside } from "../jobs/record-counts.ts";
import * as consumerLimits from "../../core/limits.ts";
import * as limits from "../limits.ts";
import { jobIdIn, tenantHashIn } from "../adding/job-headers.ts";

/** The jobs that join the queue in one entry. */
const REVIVED_JOBS_MAX = 4_096;

export type Settled = Pick<ChangeGroupResponse, "redriven" | "discarded">;

/** The group's dead letters. Throws if a topic with that name exists, but is not the group's. */
export function ownLetters(groups: ActiveGroups, group: Group): PartitionReader | undefined {
  const rejection = groups.deadTopics.rejection(group);
  if (rejection !== undefined) throw rejection;
  return lettersOf(groups.deps.topics, group);
}

/** Call it in a command. The first `reviveMax` redriven jobs join the queue in the same entry. */
export function settle(
  groups: ActiveGroups,
  group: Group,
  { redrive = [], discard = [] }: Pick<ConsumerChange, "redrive" | "discard">,
  reviveMax: number = REVIVED_JOBS_MAX,
): Settled {
  const log = redrive.length + discard.length === 0 ? undefined : ownLetters(groups, group);
  if (log === undefined) return { redriven: 0, discarded: 0 };
  const { topics, observer } = groups.deps;
  const letters = { topicId: log.topicId, lowest: log.lowestOffset, end: log.stableOffset };
  const countOpen = (range: GroupRange): number => countOutside(topics, log, range, group.settled);
  const counts = attempt(() => settleLetters(group, letters, { redrive, discard }, countOpen));
  if (counts instanceof ProglogError) throw reported(observer, counts, group.owner);
  revive(groups, group, reviveMax);
  return counts;
}

/** Makes wanted jobs join the queue, and arranges for the rest. Call it only while a round builds its entry. */
export function revive(
  groups: ActiveGroups,
  group: Group,
  steps: number = REVIVED_JOBS_MAX,
): ReturnType<typeof reviveWanted> {
  if (group.wanted.rangeCount === 0) return "done";
  const { topics } = groups.deps;
  groups.core.cover(group, topics.withId(group.topicId)?.partitionCount ?? 0);
  const stop = reviveWanted(
    group,
    {
      letters: groups.use(group).records.of(group.dead),
      isErased: (offset) => isErasedIn(topics, group.dead, offset),
      claimsOf: (letter) => claimsOf(topics, group, letter),
      endOf: (source) => logOf(topics, source)?.stableOffset ?? 0,
    },
    { steps },
  );
  if (stop === "paused") group.wake();
  if (stop === "full") group.wakeAt(group.context.nowMs + consumerLimits.laneCapacityCheckMs);
  return stop;
}

/**
 * Resolves once the jobs that are wanted now have joined the queue, so that the caller's next job runs after them. It
 * also resolves if the table is full or a read fails, because the redrive is stored, and continues by itself.
 */
export async function untilRevived(
  host: { readonly groups: ActiveGroups; command<T>(run: () => T, owner?: string): Promise<T> },
  group: Group,
): Promise<void> {
  const { groups } = host;
  const { end } = group.wanted;
  const step = (): string => (groups.refresh(group) ? revive(groups, group) : "done");
  try {
    for (let stalls = 0; group.wanted.next(0) < end && stalls < limits.fetchAttemptsMax;) {
      const before = group.wanted.next(0);
      const stop = await host.command(step, group.owner);
      if (stop === "full" || stop === "done") return;
      const next = group.wanted.next(0);
      stalls = next === before ? stalls + 1 : 0;
      if (stop !== "reading" || next === Infinity) continue;
      if ((await groups.use(group).records.fetch(group.dead, next)).kind === "unreadable") return;
    }
  } catch (caught) {
    failureOf(caught);
  }
}

/** Reads a letter's headers. A letter is no newer than the committed entry, so that makes a receipt that is as safe. */
export function claimsOf(topics: Topics, group: Group, letter: LeasedRecord): LetterClaims {
  const { offset, key, headers, timestampMs } = letter;
  const origin = originOfLetter(headers);
  const isOwn = origin.topicId === group.topicId;
  const id = jobIdIn(letter);
  const naming = id
    ? {
        key: keyOf(id),
        ticket: ticketOfPosition(origin),
        hasId: true,
        hasToken: false,
      }
    : undefined;
  const log = isOwn && origin.partition >= 0 ? group.partitions[origin.partition] : undefined;
  const isErased = log !== undefined && logOf(topics, log)?.isErased(origin.offset) === true;
  return {
    offset,
    partition: origin.partition,
    position: isOwn ? origin.offset : -1,
    keyHash: keyHashOf(key),
    tenant: tenantHashIn(letter),
    naming: isErased ? undefined : naming,
    timestampMs,
    entry: topics.committedEntry(),
  };
}

export function keyHashOf(key: Uint8Array | null = null): number {
  return key === null ? NO_KEY : hashBytes(key, 0, key.length);
}
