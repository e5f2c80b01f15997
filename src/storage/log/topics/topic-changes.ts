import {
  asksForPriorities,
  checkNewTopicSettings,
  checkPartitionCount,
  checkTopicName,
  checkTopicSettings,
  DEFAULT_PARTITIONS,
  DEFAULT_TOPIC,
  hasCompactPolicy,
  hasPriorities,
  keepsUnfinished,
  limitError,
  PRIORITIES,
  PRIORITIES_ENABLED,
  ProglogError,
  rejected,
  unknownTopic,
  withCompactionState,
} from "#base";
import type { TopicSettings } from "#base";
import type { TopicChange } from "../format/topic-entry.ts";
import * as baseLimits from "../../../base/limits.ts";
import type { StoredTopic, TopicTable } from "./topic-table.ts";

/** A request to create, change or delete a topic. `planChange` validates it. */
export type TopicRequest = {
  /** If set, a change or deletion fails unless the topic with the given name has this id. */
  readonly topicId?: number | undefined;
  /**
   * Whether the request comes from the server instead of a client. Only such requests may change the internal metadata
   * that the server stores in topic settings.
   */
  readonly isOfServer?: boolean | undefined;
} & (
  | {
      readonly kind: "create" | "set";
      readonly name: string;
      /** If undefined, a new topic gets one partition, and an existing topic keeps its count. */
      readonly partitions?: number | undefined;
      /**
       * For `set`: the settings to change. An empty value removes a setting, and a single space means an empty list.
       */
      readonly settings?: TopicSettings | undefined;
      /** For an auto-created topic: the authenticated client whose topic limit it counts towards. */
      readonly creator?: string | undefined;
    }
  | {
      readonly kind: "delete";
      readonly name: string;
      /** If set, the topic is deleted only if it still has this id and contains no records. */
      readonly ifEmptyId?: number | undefined;
    }
);

/**
 * Validates a request, and returns the topic change to append to the log. Returns undefined if the request would change
 * nothing. Throws `INVALID_ARGUMENT`, `UNKNOWN_LOG` or `RESOURCE_EXHAUSTED` if the request is rejected.
 * `fitsReserve` tells if a new topic may exceed the limits of the table.
 */
export function planChange(
  request: TopicRequest,
  topics: TopicTable,
  fitsReserve?: (partitions: number) => boolean,
): TopicChange | undefined {
  const { name } = request;
  checkTopicName(name);
  if (name === DEFAULT_TOPIC) throw aboutDefault();
  if (request.kind === "create") {
    if (topics.named(name) !== undefined) throw exists(name);
    const isPrioritized = asksForPriorities(request.settings);
    const { partitions = isPrioritized ? PRIORITIES.length : DEFAULT_PARTITIONS } = request;
    checkPartitionCount(partitions);
    const settings = checkTopicSettings(withCompactionState(request.settings ?? {}));
    checkNewTopicSettings(settings);
    if (isPrioritized) checkPrioritized(settings, partitions);
    checkUnfinished(settings, {});
    if (fitsReserve?.(partitions) !== true) checkCapacity(topics, partitions);
    return { kind: "create", name, partitions, settings };
  }
  const topic = topics.named(name);
  if (topic === undefined) throw unknownTopic(name, topics.names);
  if ((request.topicId ?? topic.id) !== topic.id) throw unknownTopic(name);
  if (request.kind === "delete") {
    const { ifEmptyId } = request;
    const isKept = ifEmptyId !== undefined && (ifEmptyId !== topic.id || hasRecords(topic));
    return isKept ? undefined : { kind: "delete", topicId: topic.id };
  }
  return planSettings(topic, request, topics);
}

function hasRecords({ partitions }: StoredTopic): boolean {
  return partitions.some((each) => each.nextOffset > each.lowestOffset);
}

function planSettings(
  topic: StoredTopic,
  request: TopicRequest & { readonly kind: "create" | "set" },
  topics: TopicTable,
): TopicChange | undefined {
  const count = topic.partitions.length;
  const { partitions = count, settings: changed = {} } = request;
  checkPartitionCount(partitions);
  if (partitions < count) {
    const message = `the topic "${topic.name}" has ${count} partitions, and the partition count cannot be reduced to ${partitions}`;
    throw rejected(message);
  }
  checkCapacity(topics, partitions - count);
  const all = Object.entries({ ...topic.settings, ...changed });
  // An empty value normally removes a setting, but an empty `cleanup.policy` is valid and means "keep all records".
  // Keep a value that is already empty, so that a client can read the settings and write them back unchanged.
  const isRemoved = (name: string): boolean => changed[name] === "" && topic.settings[name] !== "";
  const wanted = Object.fromEntries(all.filter(([name]) => !isRemoved(name)));
  const settings = checkTopicSettings(withCompactionState(wanted, topic.settings));
  checkNewTopicSettings(settings, topic.settings);
  checkPrioritiesKept(topic, settings, partitions);
  checkUnfinished(settings, topic.settings);
  const isSame =
    partitions === count &&
    JSON.stringify(sorted(settings)) === JSON.stringify(sorted(topic.settings));
  return isSame ? undefined : { kind: "change", topicId: topic.id, partitions, settings };
}

/**
 * Rejects compaction combined with `retention.unfinished=keep`. A topic that already has both, from an earlier release,
 * must still accept other changes.
 */
function checkUnfinished(settings: TopicSettings, present: TopicSettings): void {
  const hasBoth = (each: TopicSettings): boolean => keepsUnfinished(each) && hasCompactPolicy(each);
  if (!hasBoth(settings) || hasBoth(present)) return;
  throw rejected(
    "a compacted topic cannot have retention.unfinished=keep, because compaction deletes unfinished records: use either compaction or this setting",
  );
}

function checkPrioritized(settings: TopicSettings, partitions: number): void {
  if (partitions !== PRIORITIES.length) {
    throw rejected(
      `a topic with priorities has ${PRIORITIES.length} partitions, one for each priority, and cannot have ${partitions}: omit the partition count`,
    );
  }
  if (hasCompactPolicy(settings)) {
    throw rejected(
      "a topic with priorities cannot be compacted, because a key can be in several of its partitions: use retention instead",
    );
  }
}

/** Turning priorities on or off would give another meaning to the partitions of stored and delayed records. */
function checkPrioritiesKept(
  topic: StoredTopic,
  settings: TopicSettings,
  partitionCount: number,
): void {
  const had = hasPriorities({ settings: topic.settings, partitionCount: topic.partitions.length });
  const asks = asksForPriorities(settings);
  // An earlier release may have stored the setting without effect. Such a topic must still accept other changes.
  const isInert = asksForPriorities(topic.settings) && !hasPriorities({ settings, partitionCount });
  if (had ? !asks : asks && !isInert) {
    throw rejected(
      `${PRIORITIES_ENABLED} cannot be changed after the topic "${topic.name}" was created: create another topic ${had ? "without" : "with"} priorities`,
    );
  }
  if (had) checkPrioritized(settings, partitionCount);
}

function sorted(settings: TopicSettings): [string, string][] {
  return Object.entries(settings).sort(([a], [b]) => (a < b ? -1 : 1));
}

function checkCapacity({ partitionCount, encodedBytes }: TopicTable, more: number): void {
  const { partitionsMax, topicStateBytesMax } = baseLimits;
  // Check `partitionsMax` only if the request adds partitions. Reserved topics (`topicsReserved`) can push the count
  // above that limit, which must not block other changes.
  const fits = more === 0 || partitionCount + more <= partitionsMax;
  if (fits && encodedBytes <= topicStateBytesMax) return;
  throw limitError(
    "partitions",
    `this log's topics have ${partitionCount} partitions in total, and their metadata uses ${encodedBytes} bytes; at most ${partitionsMax} partitions and ${topicStateBytesMax} bytes are allowed: delete topics that are no longer needed`,
    { notAppended: true, details: { retryable: "false" } },
  );
}

function exists(name: string): ProglogError {
  return new ProglogError("TOPIC_EXISTS", `the topic "${name}" already exists`, {
    details: { topic: name },
    notAppended: true,
  });
}

function aboutDefault(): ProglogError {
  const message = `the topic "${DEFAULT_TOPIC}" is built in, so it cannot be created, changed or deleted like other topics. Use \`proglog cluster set\` to change its retention`;
  return rejected(message);
}
