/**
 * A handler's error message can quote the record that failed, so erasing that record must also erase the message. Each
 * message is therefore stored as a separate record in the state topic, keyed by the failed record's position.
 */
import { DEAD_LETTERS } from "#groups/consumers/core";
import type { Source, StoredError } from "#groups/consumers/core";
import type { RecordInput } from "#base";
import { recordOfState } from "./state-log.ts";

export interface RecordPosition {
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
}

const POSITION = /^(\d+)\/(\d+)\/(\d+)$/;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function positionIn(
  { group, partition, redriveTopicId }: Source,
  offset: number,
): RecordPosition {
  return partition === DEAD_LETTERS
    ? { topicId: redriveTopicId, partition: 0, offset }
    : { topicId: group.topicId, partition, offset };
}

export function recordOfError(error: StoredError): RecordInput {
  const { topicId, partition, offset } = positionIn(error.source, error.offset);
  return { key: encoder.encode(`${topicId}/${partition}/${offset}`), ...recordOfState(error) };
}

/** Returns undefined if the key belongs to another kind of state record. */
export function positionOfError(key: Uint8Array | null): RecordPosition | undefined {
  const [, topicId, partition, offset] = (key && POSITION.exec(decoder.decode(key))) ?? [];
  if (offset === undefined) return undefined;
  return { topicId: Number(topicId), partition: Number(partition), offset: Number(offset) };
}
