/** The errors of commands about consumer groups. */
import { type ErrorCode, type ErrorDetails, nearest, ProglogError } from "#base";
import { GROUP_ERROR } from "#groups/kafka/core";
import * as baseLimits from "../../base/limits.ts";

/** Beyond this many groups, or this name length, no similar name is suggested, because comparing takes too long. */
const COMPARED_MAX = 200;
const COMPARED_CHARS_MAX = 100;
/** The maximum number of topic names listed in an error message. */
const NAMED_MAX = 10;

/** Builds an `UNKNOWN_GROUP` error. The message suggests a similar group name, if the client may see such a group. */
export function unknownGroup(
  name: string,
  names: Iterable<string> = [],
  isShown: (name: string) => boolean = () => true,
): ProglogError {
  const similar = similarTo(name, names, isShown);
  const hint = similar === undefined ? "" : `; did you mean ${JSON.stringify(similar)}?`;
  return new ProglogError("UNKNOWN_GROUP", `there is no consumer group ${quoted(name)}${hint}`, {
    details: { group: shortened(name), ...(similar !== undefined && { similar }) },
    notAppended: true,
  });
}

function similarTo(
  name: string,
  names: Iterable<string>,
  isShown: (name: string) => boolean,
): string | undefined {
  if (name.length > COMPARED_CHARS_MAX) return undefined;
  const known: string[] = [];
  for (const each of names) {
    if (known.length === COMPARED_MAX) return undefined;
    if (each !== "" && each.length <= COMPARED_CHARS_MAX) known.push(each);
  }
  return nearest(name, known.filter(isShown));
}

/**
 * Builds the error for a group that still has members. `hasPort` is whether the leader listens on a Kafka port. If it
 * does not, the members cannot connect to leave the group, so the message suggests a leadership transfer.
 */
function groupInUse(name: string, hasPort: boolean): ProglogError {
  const hint = hasPort
    ? "stop its consumers first, and wait until their sessions have expired"
    : "this server has no Kafka port, so the members cannot leave the group: transfer leadership to a server that has one";
  return groupError("GROUP_IN_USE", name, `has members: ${hint}`);
}

export function withoutOffsets(name: string, topic: string): ProglogError {
  const problem = `has no committed offsets in the selected partitions of ${quoted(topic)}: see proglog group describe`;
  return groupError("INVALID_ARGUMENT", name, problem, { topic });
}

/** The error for a command that does not apply to its group. In the message, `problem` follows the group's name. */
export function unsuitable(name: string, problem: string): ProglogError {
  return groupError("INVALID_ARGUMENT", name, problem);
}

export function severalTopics(name: string, topics: readonly string[]): ProglogError {
  return unsuitable(name, `reads several topics, so specify one with --topic: ${listed(topics)}`);
}

/**
 * Builds the error for a group that does not read `topic`. The message lists `topics` as the topics that the group does
 * read, so pass only those that the client may see.
 */
export function notReading(name: string, topic: string, topics: readonly string[]): ProglogError {
  const hint = topics.length === 0 ? "" : `; it reads ${listed(topics)}`;
  const problem = `does not read ${quoted(topic)}${hint}`;
  return groupError("UNKNOWN_GROUP", name, problem, { topic: shortened(topic) });
}

export function searchTooLong(topic: string, partition: number): ProglogError {
  const reached = `partition ${partition} of ${topic}`;
  const text = `the timestamp search timed out at ${reached}, so the group's offsets were not changed: try again, or reset one partition at a time`;
  return new ProglogError("DEADLINE_EXCEEDED", text, { notAppended: true, details: { reached } });
}

/** Converts a coordinator error code to an error. Returns undefined on success. */
export function errorOf(code: number, name: string, hasPort: boolean): ProglogError | undefined {
  switch (code) {
    case GROUP_ERROR.none:
      return undefined;
    case GROUP_ERROR.unknownMember:
    case GROUP_ERROR.groupNotEmpty:
    case GROUP_ERROR.subscribedToTopic:
      return groupInUse(name, hasPort);
    case GROUP_ERROR.groupDenied:
      return new ProglogError(
        "PERMISSION_DENIED",
        `the consumer group ${quoted(name)} now reads a topic that the client is not permitted to consume`,
        { notAppended: true },
      );
    case GROUP_ERROR.groupNotFound:
      return unknownGroup(name);
    case GROUP_ERROR.invalidCommitSize:
      return new ProglogError(
        "RESOURCE_EXHAUSTED",
        "the quota for committed offsets is exhausted: delete consumer groups that are no longer needed",
        { notAppended: true },
      );
    default:
      return new ProglogError(
        "UNAVAILABLE",
        `the leader has changed or cannot append (Kafka error ${code}), so the outcome is unknown: check the group, and retry the command if it had no effect`,
      );
  }
}

function groupError(
  code: ErrorCode,
  name: string,
  text: string,
  more?: ErrorDetails,
): ProglogError {
  const options = { details: { group: shortened(name), ...more }, notAppended: true };
  return new ProglogError(code, `the consumer group ${quoted(name)} ${text}`, options);
}

function listed(topics: readonly string[]): string {
  const more = topics.length > NAMED_MAX ? ` and ${topics.length - NAMED_MAX} more` : "";
  return topics.slice(0, NAMED_MAX).join(", ") + more;
}

function shortened(name: string): string {
  return name.slice(0, baseLimits.topicNameCharsMax);
}

function quoted(name: string): string {
  return JSON.stringify(shortened(name));
}
