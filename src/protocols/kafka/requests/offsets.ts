import { ProglogError, Semaphore } from "#base";
import { firstAtTime, newestRecord } from "#server/service";
import type { PartitionReader, TimedOffset } from "#server/service";
import type { RequestOf, ResponseOf } from "../api.ts";
import { epochError } from "../call.ts";
import type { KafkaCall } from "../call.ts";
import { dataErrorOf, KAFKA_ERROR } from "../errors.ts";
import * as serviceLimits from "../../../server/service/limits.ts";
import type { LIST_OFFSETS, OFFSET_FOR_LEADER_EPOCH } from "../messages/index.ts";
import { mapPartitions } from "./elements.ts";
import { isolationOf } from "../isolation.ts";

const NO_EPOCH = -1;
/** The timestamp in a response whose offset was not looked up by time. */
const NO_TIME = -1;
const NOTHING: TimedOffset = { offset: -1, timestamp: NO_TIME };

type Find = (
  log: PartitionReader,
  search: Parameters<typeof newestRecord>[1],
) => TimedOffset | Promise<TimedOffset | undefined>;

const start: Find = (log) => ({ offset: log.lowestOffset, timestamp: NO_TIME });
const end: Find = (log, { isolation }) => ({
  offset: isolation === "committed" ? log.stableOffset : log.highWatermark,
  timestamp: NO_TIME,
});

/**
 * The negative timestamps that have a special meaning in ListOffsets, each with the first version that supports it.
 * Tiered storage is hidden from clients: archived records are reported as if they were on the local disk.
 */
const SPECIAL_TIMES: ReadonlyMap<number, { readonly since: number; readonly find: Find }> = new Map(
  [
    [-1, { since: 1, find: end }],
    [-2, { since: 1, find: start }],
    [-3, { since: 7, find: newestRecord }],
    // −4, −5 and −6 ask for the first local offset, the last offset in remote storage, and the next offset to upload.
    [-4, { since: 8, find: start }],
    [-5, { since: 9, find: () => NOTHING }],
    [-6, { since: 11, find: () => NOTHING }],
  ],
);

/** Returns each partition's first offset at or after a timestamp, or the offset for one of `SPECIAL_TIMES`. */
export async function listOffsets(
  { topics, isolationLevel }: RequestOf<typeof LIST_OFFSETS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof LIST_OFFSETS>> {
  const access = call.access();
  const search = {
    subject: call.subject,
    observer: call.services.observer,
    isolation: isolationOf(isolationLevel),
    endMs: performance.now() + serviceLimits.kafkaSearchMs,
    signal: call.ending,
    turns: new Semaphore(1),
  };
  const isServed = call.topics.isLeading || (await catchesUpAsFollower(call));
  const { term } = call.topics;
  const responses = await mapPartitions(call, topics, async (asked, { name }) => {
    const { partitionIndex, currentLeaderEpoch, timestamp } = asked;
    const log = call.partition(name, partitionIndex, access, isServed);
    const stale = epochError(currentLeaderEpoch, term);
    const rejection = typeof log === "number" ? log : stale;
    if (typeof log === "number" || rejection !== KAFKA_ERROR.none) {
      return { partitionIndex, errorCode: rejection };
    }
    const special = SPECIAL_TIMES.get(timestamp);
    if (timestamp < 0 && (special === undefined || call.version < special.since)) {
      return { partitionIndex, errorCode: KAFKA_ERROR.unsupportedVersion };
    }
    try {
      const found =
        (await (special?.find(log, search) ?? firstAtTime(log, timestamp, search))) ?? NOTHING;
      const leaderEpoch = found.offset === NOTHING.offset ? NO_EPOCH : term;
      return { partitionIndex, errorCode: KAFKA_ERROR.none, ...found, leaderEpoch };
    } catch (error) {
      return { partitionIndex, errorCode: dataErrorOf(ProglogError.from(error)) };
    }
  });
  return { topics: responses };
}

/**
 * librdkafka sends ListOffsets to its preferred read replica. After a read barrier, a follower's response is as recent
 * as the leader's.
 */
async function catchesUpAsFollower(call: KafkaCall): Promise<boolean> {
  return call.services.readReplicas?.lease?.state === "serving" && (await call.catchUp());
}

/**
 * Kafka clients ask for the end offset of a leader epoch to detect log truncation. Committed records are never replaced
 * here, so the response is the high watermark for every epoch.
 */
export async function offsetForLeaderEpoch(
  { topics }: RequestOf<typeof OFFSET_FOR_LEADER_EPOCH>,
  call: KafkaCall,
): Promise<ResponseOf<typeof OFFSET_FOR_LEADER_EPOCH>> {
  const access = call.access();
  const { term } = call.topics;
  const responses = await mapPartitions(call, topics, (asked, { topic }) => {
    const { partition, currentLeaderEpoch, leaderEpoch } = asked;
    const log = call.partition(topic, partition, access);
    if (typeof log === "number") return { partition, errorCode: log };
    const errorCode = epochError(currentLeaderEpoch, term);
    if (errorCode !== KAFKA_ERROR.none) return { partition, errorCode };
    const endOffset = log.highWatermark;
    return { partition, errorCode, leaderEpoch: Math.min(leaderEpoch, term), endOffset };
  });
  return { topics: responses };
}
