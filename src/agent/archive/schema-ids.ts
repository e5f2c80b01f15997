/**
 * Prevents schema ids from being reused after a restore.
 *
 * A restore can omit entries that registered schemas, although records and client caches still use their ids. In a new
 * cluster, the registry already leaves a gap after the highest id in its restored records. That is not enough if the
 * omitted entries created the registry, or imported a schema with a higher id. So the restore reserves an id above
 * every id in the archive.
 */
import { appendTo, ArchivedBatches, stateAtEnd, undefinedIfUnreadable } from "#storage/archive";
import type { CommandOptions, RestorePlan } from "#storage/archive";
import {
  encodeBatch,
  ENTRY_TYPE,
  isInternalName,
  SCHEMAS_LEVEL,
  SCHEMAS_TOPIC,
  SCHEMAS_TOPIC_SETTINGS,
  systemClock,
} from "#base";
import { encodeParts, encodeTopicChange, isErasable } from "#storage/log";
import type { Log, Partition, StoredBatch, TopicTable } from "#storage/log";
import { highestIdIn, recordReserving } from "#schemas/registry";

export interface SchemaIdOptions extends CommandOptions {
  readonly plan: RestorePlan;
  /** The restored log. It must already be at `BASE_LEVEL` and in a new Raft term, with this server as the only voter. */
  readonly log: Log;
}

/**
 * Reserves a schema id if the schema registry may have changed after the restore target, so that ids assigned since
 * then are not reused. Resolves with true once the reservation is durable, or with false if none was made.
 */
export async function reserveLaterIds(options: SchemaIdOptions): Promise<boolean> {
  const { plan, log } = options;
  const { view } = plan;
  const isDamaged = view.damage !== undefined;
  const isAtEnd = !isDamaged && plan.index === view.nextIndex - 1;
  const last = view.tail.at(-1) ?? view.packs.at(-1);
  if (isAtEnd || (last?.featureLevel ?? 0) < SCHEMAS_LEVEL) return false;
  const end = await stateAtEnd({ ...options, view }).catch(undefinedIfUnreadable);
  if (end === undefined) return reserve(options, log.topics);
  const own = registryIn(log.topics);
  const later = registryIn(end.topics);
  const isSame = own?.topicId === later?.topicId && own?.nextOffset === later?.nextOffset;
  return (isDamaged || !isSame) && reserve(options, end.topics);
}

/** Reserves a schema id after a restore has skipped unreadable entries, which may have registered schemas. */
export function reserveLostIds(options: SchemaIdOptions): Promise<boolean> {
  return reserve(options, options.log.topics);
}

/**
 * Appends a schema registry record that reserves an id above all ids in the archive. Resolves with whether it did so.
 * `latest` is the newest known state of the archive's topics.
 */
async function reserve(options: SchemaIdOptions, latest: TopicTable): Promise<boolean> {
  const { log } = options;
  const { topics } = log;
  if (!isInternalName(SCHEMAS_TOPIC, topics)) return false;
  const record = recordReserving(await highestId(options, latest));
  if (record === undefined) return false;
  const nowMs = systemClock.now();
  if (registryIn(topics) === undefined) {
    const topic = { name: SCHEMAS_TOPIC, partitions: 1, settings: SCHEMAS_TOPIC_SETTINGS };
    appendTo(log, nowMs, ENTRY_TYPE.topic, encodeTopicChange({ kind: "create", ...topic }));
  }
  const rows = registryIn(topics) as Partition;
  const position = { baseOffset: rows.nextOffset, leaderEpoch: log.hardState.term };
  const batch = encodeBatch([record], { nowMs, ...position });
  const part = { topicId: rows.topicId, partition: 0, batch };
  appendTo(log, nowMs, ENTRY_TYPE.topicRecords, encodeParts([part]));
  await log.sync();
  return true;
}

function registryIn(topics: TopicTable): Partition | undefined {
  return isInternalName(SCHEMAS_TOPIC, topics)
    ? topics.named(SCHEMAS_TOPIC)?.partitions[0]
    : undefined;
}

/**
 * Finds the highest schema id by reading the schema registry's records from the archive. Counting the records would not
 * be enough, because an imported schema can have an arbitrarily high id.
 */
async function highestId(options: SchemaIdOptions, latest: TopicTable): Promise<number> {
  const { plan, log, signal = new AbortController().signal } = options;
  // Search the registry topic as of both the restore target and the end of the archive. The two have different topic
  // ids if the topic was deleted and recreated in between.
  const registries = [log.topics, latest].flatMap((topics) => registryIn(topics) ?? []);
  if (registries.length === 0) return 0;
  const topicIds = [...new Set(registries.map(({ topicId }) => topicId))];
  let highest = 0;
  const take = ({ topicId, batch }: StoredBatch): Promise<void> => {
    if (topicIds.includes(topicId) && isErasable(batch)) {
      highest = Math.max(highest, highestIdIn(batch));
    }
    return Promise.resolve();
  };
  const search = {
    ranges: topicIds.map((topicId) => ({ topicId, partition: 0, from: 0, to: Infinity })),
    wantsDeleted: undefined,
    topics: latest,
    fromIndex: Math.min(...topicIds),
    signal,
    take,
  };
  // If an object cannot be read, the others are still searched.
  await new ArchivedBatches(options)
    .search(plan.view.head.owner, search)
    .catch(undefinedIfUnreadable);
  return highest;
}
