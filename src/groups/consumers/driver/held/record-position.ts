/** The key of a record in `HELD_TOPIC`. It names the record that the error may quote, or that was copied. */
import { DEAD_LETTERS } from "#groups/consumers/core";
import type { Source } from "#groups/consumers/core";

export interface RecordPosition {
  readonly topicId: number;
  readonly partition: number;
  readonly offset: number;
}

const POSITION = /^(\d+)\/(\d+)\/(\d+)$/;

const encoder = new TextEncoder();
const decoder = new TextDecoder();

export function positionIn(
  { group, partition, lettersTopicId }: Source,
  offset: number,
): RecordPosition {
  return partition === DEAD_LETTERS
    ? { topicId: lettersTopicId, partition: 0, offset }
    : { topicId: group.topicId, partition, offset };
}

export function keyOfPosition({ topicId, partition, offset }: RecordPosition): Uint8Array {
  return encoder.encode(`${topicId}/${partition}/${offset}`);
}

/** Returns undefined if the key belongs to another kind of record. */
export function positionOfError(key: Uint8Array | null): RecordPosition | undefined {
  const [, topicId, partition, offset] = (key && POSITION.exec(decoder.decode(key))) ?? [];
  if (offset === undefined) return undefined;
  return { topicId: Number(topicId), partition: Number(partition), offset: Number(offset) };
}
