/** Defines `Sought`, the criteria for the records to erase. Servers exchange these criteria as JSON. */
import { limits, sourcesOf } from "#base";
import type { RecordCursor, RecordHeader } from "#base";
import {
  decodeRelease,
  decodeTerms,
  keyDigestOf,
  keyOfPending,
  originOfLetter,
  positionOfError,
} from "#groups/consumers/driver";
import type { RecordPosition } from "#groups/consumers/driver";
import { topicWithId } from "#storage/log";
import type { Erasures, TopicTable } from "#storage/log";

export type Sought =
  /**
   * Matches the records of topic `topicIds[0]` that have the given key. Also matches their dead letters, both in the
   * other topics of `topicIds` and in deleted topics, and refers to the records of which a held copy has the key.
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
      /** The id of `HELD_TOPIC`. It is also in `topicIds`. */
      readonly heldId?: number | undefined;
      /** In base64. */
      readonly key: string;
    }
  /** Matches the dead letters and the delayed records of the erased records in `sourceIds`. */
  | {
      readonly kind: "copies";
      readonly topicIds: readonly number[];
      /** The first is the topic to which `delayedId` belongs, and the others are derived from it. */
      readonly sourceIds: readonly number[];
      readonly delayedId?: number | undefined;
      readonly heldId?: number | undefined;
    }
  /**
   * Matches the error messages and the held copies that consumers have stored under the position of a record that is
   * now erased. That record must belong to a topic in `sourceIds`, or to a deleted topic.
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

/** Whether the cursor's current record matches the search, or the position of another record that must be erased. */
export type RecordTest = (record: RecordCursor) => boolean | RecordPosition;

/**
 * Returns a function that maps a topic id to a predicate for the records that `sought` describes. That function returns
 * undefined for a topic that cannot contain a match.
 *
 * `erased` has the ranges that the running command has erased. The table may already have forgotten those of deleted
 * records.
 */
export function testsOf(
  sought: Sought,
  table: TopicTable,
  erased?: Erasures,
): (topicId: number) => RecordTest | undefined {
  const { topicIds } = sought;
  const isErased = (position: RecordPosition | undefined): boolean => {
    if (position === undefined) return false;
    const range = { from: position.offset, to: position.offset + 1 };
    return [table.erasures, erased].some((each) => (each?.within(position, range).length ?? 0) > 0);
  };
  const isDeleted = (topicId: number): boolean => topicWithId(table, topicId) === undefined;
  if (sought.kind === "errors") {
    const isError: RecordTest = (record) => {
      const position = positionOfError(record.key());
      const id = position?.topicId ?? -1;
      return (sought.sourceIds.includes(id) || isDeleted(id)) && isErased(position);
    };
    return (topicId) => (topicIds.includes(topicId) ? isError : undefined);
  }
  if (sought.kind === "copies") return testsOfCopies(sought, table, isErased);
  const key = Buffer.from(sought.key, "base64");
  const hasKey = ({ bytes, keyStart, keyEnd }: RecordCursor): boolean =>
    keyStart >= 0 && keyEnd - keyStart === key.length && key.compare(bytes, keyStart, keyEnd) === 0;
  const [topic = ""] = sought.names;
  const isOrigin = (name: string): boolean =>
    sought.names.includes(name) ||
    (table.named(name) === undefined && sourcesOf(name).includes(topic));
  const digest = keyDigestOf(key);
  const isDigest = ({ key: name, value }: RecordHeader): boolean =>
    name === digest.key && value !== null && digest.value.equals(value);
  // A matching key is not enough: the headers must also show that the dead letter came from the searched topic. A
  // dead-letter topic can contain unrelated records with the same key, either appended directly by a client or
  // dead-lettered from another source topic.
  const isLetter: RecordTest = (record) => {
    const isKeyless = record.keyStart < 0;
    if (record.headerCount === 0 || !(isKeyless || hasKey(record))) return false;
    const headers = record.headers();
    const origin = originOfLetter(headers);
    if (!isOrigin(origin.topic)) return false;
    return !isKeyless || (origin.isOmitted && isErased(origin)) || headers.some(isDigest);
  };
  const isDelayed: RecordTest = (record) => {
    const later = keyOfPending(record);
    return later !== null && key.equals(later);
  };
  // The original of a held copy may be gone from every disk. Its position is erased nevertheless, and the search for
  // errors then finds everything that is stored under that position, including the copy.
  const ofHeld: RecordTest = (record) => {
    const [first] = record.headers();
    if (first?.key !== "key" || first.value === null || !key.equals(first.value)) return false;
    return heldPosition(record, topicIds);
  };
  return (topicId) => {
    if (topicId === topicIds[0]) return hasKey;
    if (topicId === sought.heldId) return ofHeld;
    if (topicId === sought.delayedId) return isDelayed;
    return isDeleted(topicId) || topicIds.includes(topicId) ? isLetter : undefined;
  };
}

function testsOfCopies(
  { topicIds, sourceIds, delayedId, heldId }: Extract<Sought, { kind: "copies" }>,
  table: TopicTable,
  isErased: (position: RecordPosition) => boolean,
): (topicId: number) => RecordTest | undefined {
  const [sourceId = -1] = sourceIds;
  const isLetter = (record: RecordCursor): boolean => {
    if (record.headerCount === 0) return false;
    const origin = originOfLetter(record.headers());
    // A mirrored letter has the topic id of another cluster, which can be that of a different topic here.
    const isOwn = topicWithId(table, origin.topicId)?.name === origin.topic;
    return isOwn && sourceIds.includes(origin.topicId) && isErased(origin);
  };
  // A redriven job is held under the position of its dead letter, which retention may have deleted since.
  const ofHeld: RecordTest = (record) => isLetter(record) && heldPosition(record, sourceIds);
  // A release leads to the first version of its pending record. Once that is erased, the later versions match.
  const ofDelayed: RecordTest = (record) => {
    const storedAt = (offset: number): RecordPosition => ({
      topicId: delayedId ?? -1,
      partition: 0,
      offset,
    });
    const release = decodeRelease(record);
    if (release !== undefined) {
      return isErased({ topicId: sourceId, ...release }) && storedAt(release.firstOffset);
    }
    if (record.valueStart < 0 || record.headerCount === 0) return false;
    const { firstOffset } = decodeTerms(record);
    return firstOffset !== undefined && isErased(storedAt(firstOffset));
  };
  return (topicId) => {
    if (topicId === delayedId) return ofDelayed;
    if (topicId === heldId) return ofHeld;
    return topicIds.includes(topicId) ? isLetter : undefined;
  };
}

/** The position under which a record is held, or false unless that is in one of the topics. */
function heldPosition(record: RecordCursor, topicIds: readonly number[]): RecordPosition | false {
  const position = positionOfError(record.key());
  return position !== undefined && topicIds.includes(position.topicId) && position;
}
