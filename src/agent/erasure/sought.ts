/** Defines `Sought`, the criteria for the records to erase. Servers exchange these criteria as JSON. */
import { limits, sourcesOf } from "#base";
import type { RecordCursor } from "#base";
import { keyOfPending, originOfLetter, positionOfError } from "#groups/consumers/driver";
import type { RecordPosition } from "#groups/consumers/driver";
import { topicWithId } from "#storage/log";
import type { TopicTable } from "#storage/log";

export type Sought =
  /**
   * Matches the records of topic `topicIds[0]` that have the given key. Also matches their dead letters, both in the
   * other topics of `topicIds` and in deleted topics.
   */
  | {
      readonly kind: "key";
      readonly topicIds: readonly number[];
      /**
       * The source topics that a matching dead letter may name in its headers. The first is the topic whose key is
       * being erased, and the others are topics derived from it, such as its dead-letter topics.
       */
      readonly names: readonly string[];
      /** The id of the topic that stores the delayed records. It is also in `topicIds`. */
      readonly delayedId?: number | undefined;
      /** In base64. */
      readonly key: string;
    }
  /**
   * Matches the error messages that consumers have stored about records that are now erased. Those records must belong
   * to a topic in `sourceIds`, or to a deleted topic.
   */
  | {
      readonly kind: "errors";
      readonly topicIds: readonly number[];
      readonly sourceIds: readonly number[];
    };

/**
 * Whether a topic's name suggests that it may contain dead letters of the searched topic. Such names begin with the
 * searched topic's name. A name of the maximum length always qualifies, because that prefix may have been truncated.
 */
export function mayHaveLetters(sought: Sought, name: string): boolean {
  if (sought.kind !== "key") return false;
  return name.length === limits.topicNameCharsMax || name.startsWith(`${sought.names[0]}.`);
}

/** Whether the cursor's current record matches the search. */
export type RecordTest = (record: RecordCursor) => boolean;

/**
 * Returns a function that maps a topic id to a predicate for the records that `sought` describes. That function returns
 * undefined for a topic that cannot contain a match.
 */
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
  // A matching key is not enough: the headers must also show that the dead letter came from the searched topic. A
  // dead-letter topic can contain unrelated records with the same key, either appended directly by a client or
  // dead-lettered from another source topic.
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
