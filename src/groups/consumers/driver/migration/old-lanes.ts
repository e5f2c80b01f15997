/** Converts the cursors and lanes. In the old state, a retrying or postponed job waited at the head of its lane. */
import { hasPriorities } from "#base";
import {
  DEAD_LETTERS,
  errorOf,
  holdHead,
  OffsetSet,
  requeue,
  transitions,
} from "#groups/consumers/core";
import type { Lane, StoredSource, StoredState } from "#groups/consumers/core";
import type { Topics } from "#server/service";
import { ERROR_APART, type OldGroup, type OldLane } from "./old-state.ts";

/** Adds the group without its dead letters and its rows. */
export function convertGroup(
  topics: Topics,
  { groups }: StoredState,
  { value, sources: old }: OldGroup,
): void {
  const topic = topics.withId(value.topicId);
  // The old state does not say which group is a queue's, so this relies on the defaults of `client.queue()`.
  const isQueue =
    hasPriorities(topic) && value.name === `${value.topic.replaceAll(".", "-")}-workers`;
  const dead = old.get(DEAD_LETTERS);
  // Releases up to 0.6.0 could hide that a redriven job had died again.
  const isDoubtful = dead?.outcomes === undefined && (dead?.redriveTo ?? 0) > 0;
  const sources = new Map<number, StoredSource>();
  for (const [partition, { cursor, skipped, outcomes, cancelled, lanes }] of old) {
    const { unknownBelow = cursor, deadBelow = 0 } = outcomes ?? {};
    const forgotten = new OffsetSet([
      { from: 0, to: Math.max(unknownBelow, isDoubtful ? deadBelow : 0) },
    ]);
    const base = { partition, cursor, skipped, deadBelow, lettersTopicId: 0, replayedTo: 0 };
    sources.set(
      partition,
      partition === DEAD_LETTERS
        ? { value: { ...base, cursor: 0 }, lanes: new Map(), spans: {} }
        : { value: base, lanes, spans: { cancelled, forgotten } },
    );
  }
  groups.set(value.id, { value: { ...value, isQueue }, sources });
}

/** Moves the error of the lane's first record to its row, and the record too if it is waiting for another attempt. */
export function convertHead(lane: Lane, old: OldLane, shiftMs = 0): void {
  const { notBeforeMs, failures, expiredProbes, wasPostponed, error } = old;
  if (!lane.hasHead || lane.count === 0) return;
  if (error !== "") transitions.fail(lane, errorOf(error === ERROR_APART ? "" : error));
  if (lane.lease !== undefined || lane.isDoomed || notBeforeMs + failures === 0) return;
  const isPostponed = notBeforeMs > 0 && (wasPostponed || failures + expiredProbes === 0);
  const { wallMs } = lane.source.group.context;
  holdHead(
    lane,
    isPostponed ? "postponed" : "retrying",
    notBeforeMs === 0 ? wallMs : notBeforeMs + shiftMs,
  );
  requeue(lane);
}
