/**
 * A lost last pack can have registered schemas, whose ids are still in records and in the caches of clients. If the
 * registry gave such an id again, readers would decode those records with the wrong schema.
 */
import { appendTo, ArchivedBatches, isFrozen } from "#storage/archive";
import type { CommandOptions } from "#storage/archive";
import {
  encodeBatch,
  ENTRY_TYPE,
  hasCode,
  isInternalName,
  SCHEMAS_LEVEL,
  SCHEMAS_TOPIC,
  SCHEMAS_TOPIC_SETTINGS,
  systemClock,
} from "#base";
import { encodeParts, encodeTopicChange, isErasable } from "#storage/log";
import type { Partition, StoredBatch } from "#storage/log";
import { highestIdIn, recordReserving } from "#schemas/registry";
import type { DataLog } from "../data-log.ts";

/** Lets the registry skip one id for each lost entry. The log must have a term of its own, and own the archive. */
export async function skipSchemaIds(
  data: DataLog,
  access: CommandOptions,
  lostEntries: number,
): Promise<void> {
  const { log } = data;
  const { topics } = log;
  if (log.control.featureLevel < SCHEMAS_LEVEL || !isInternalName(SCHEMAS_TOPIC, topics)) return;
  const nowMs = systemClock.now();
  if (topics.named(SCHEMAS_TOPIC) === undefined) {
    const topic = { name: SCHEMAS_TOPIC, partitions: 1, settings: SCHEMAS_TOPIC_SETTINGS };
    appendTo(log, nowMs, ENTRY_TYPE.topic, encodeTopicChange({ kind: "create", ...topic }));
  }
  const rows = topics.named(SCHEMAS_TOPIC)?.partitions[0] as Partition;
  const record = recordReserving((await highestId(data, access, rows)) + lostEntries);
  if (record === undefined) return;
  const position = { baseOffset: rows.nextOffset, leaderEpoch: log.hardState.term };
  const batch = encodeBatch([record], { nowMs, ...position });
  const part = { topicId: rows.topicId, partition: 0, batch };
  appendTo(log, nowMs, ENTRY_TYPE.topicRecords, encodeParts([part]));
}

/** The number of rows is no bound for it, because an import can state any id. */
async function highestId(
  { log, directory }: DataLog,
  access: CommandOptions,
  { topicId, nextOffset }: Partition,
): Promise<number> {
  let highest = 0;
  const take = ({ topicId: id, batch }: StoredBatch): Promise<void> => {
    if (id === topicId && isErasable(batch)) highest = Math.max(highest, highestIdIn(batch));
    return Promise.resolve();
  };
  try {
    await new ArchivedBatches(access).search(directory.meta.clusterId, {
      ranges: [{ topicId, partition: 0, from: 0, to: nextOffset }],
      wantsDeleted: undefined,
      topics: log.topics,
      fromIndex: topicId,
      signal: access.signal ?? new AbortController().signal,
      take,
    });
    return highest;
  } catch (error) {
    if (!hasCode(error, "DATA_LOSS") && !isFrozen(error)) throw error;
    // The other packs are searched. Each row in this one can have taken a further id.
    return highest + nextOffset;
  }
}
