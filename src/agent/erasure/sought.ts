/** Which records an erasure looks for. Servers send each other a `Sought` as JSON. */
import { limits, sourcesOf } from "#base";
import type { RecordCursor } from "#base";
import { keyOfPending, originOfLetter, positionOfError } from "#groups/consumers/driver";
import type { RecordPosition } from "#groups/consumers/driver";
import { topicWithId } from "#storage/log";
import type { TopicTable } from "#storage/log";

export type Sought =
  /**
   * The records with a key in the first topic of `topicIds`, and their dead letters in the other topics and in deleted
   * topics.
   */
  | {
      readonly kind: "key";
      readonly topicIds: readonly number[];
      /** The topic names that a dead letter can have as its origin, beginning with the name of the first topic. */
      readonly names: readonly string[];
      /** The id of the topic that stores the delayed records. It is also in `topicIds`. */
      readonly delayedId?: number | undefined;
      /** In base64. */
      readonly key: string;
    }
  /** The error messages in the consumer state that refer to erased records of `sourceIds` or of deleted topics. */
  | {
      readonly kind: "errors";
      readonly topicIds: readonly number[];
      readonly sourceIds: readonly number[];
    };

/**
 * Whether a derived topic with this name can have sought dead letters. A name of the maximum length may have been
 * truncated.
 */
export function mayHaveLetters(sought: Sought, name: string): boolean {
  if (sought.kind !== "key") return false;
  return name.length === limits.topicNameCharsMax || name.startsWith(`${sought.names[0]}.`);
}

/** Whether the cursor's current record matches the search. */
export type RecordTest = (record: RecordCursor) => boolean;

/** Returns a function that gives the record test for a topic, or undefined if no record of that topic can match. */
export function testsOf(
  sought: Sought,
  table: TopicTable,
): (topicId: number) => RecordTest | undefined {
  const { topicIds } = sought;
  const isErased = (position: RecordPosition | undefined): boolean =>
    position !== undefined &&
    table.erasures.within(position, { from: position.offset, to: position.offset + 1 }).length > 0;
  const isDeleted = (topicId: number): boolean => topicWithId(table, topicId) === undefined;
  if (sought.kind === "errors") {
    const isError: RecordTest = (record) => {
      const position = positionOfError(record.key());
      const id = position?.topicId ?? -1;
      return (sought.sourceIds.includes(id) || isDeleted(id)) && isErased(position);
    };
    return (topicId) => (topicIds.includes(topicId) ? isError : undefined);
  }
  const key = Buffer.from(sought.key, "base64");
  const hasKey: RecordTest = ({ bytes, keyStart, keyEnd }) =>
    keyStart >= 0 && keyEnd - keyStart === key.length && key.compare(bytes, keyStart, keyEnd) === 0;
  const [topic = ""] = sought.names;
  const isOrigin = (name: string): boolean =>
    sought.names.includes(name) ||
    (table.named(name) === undefined && sourcesOf(name).includes(topic));
  // Check the origin: clients can append to a dead-letter topic too, and two source topics can share one.
  const isLetter: RecordTest = (record) => {
    const isKeyless = record.keyStart < 0;
    if (record.headerCount === 0 || !(isKeyless || hasKey(record))) return false;
    const origin = originOfLetter(record.headers());
    if (!isOrigin(origin.topic)) return false;
    return !isKeyless || (origin.isOmitted && isErased(origin));
  };
  const isDelayed: RecordTest = (record) => {
    const later = keyOfPending(record);
    return later !== null && key.equals(later);
  };
  return (topicId) => {
    if (topicId === topicIds[0]) return hasKey;
    if (topicId === sought.delayedId) return isDelayed;
    return isDeleted(topicId) || topicIds.includes(topicId) ? isLetter : undefined;
  };
}
