/** Computes a Kafka group's lag in each partition, and the member that the partition is assigned to. */
import { setImmediate as nextTurn } from "node:timers/promises";
import type { GroupPartition as ShownPartition, TopicPartition } from "#base";
import { CONSUMER, partitionsIn } from "#groups/kafka/core";
import type { GroupPartition, GroupTable, PartitionOffset } from "#groups/kafka/core";
import type { Topics } from "#server/service";
import * as coordinatorLimits from "../kafka/driver/limits.ts";

/**
 * Decodes the partitions assigned to a Kafka group member. If the bytes are malformed, returns the partitions that were
 * decoded up to that point.
 */
export type DecodeAssignment = (assignment: Uint8Array) => Iterable<TopicPartition>;

/** A group's progress in one partition. If the group has no committed offset, all readable records count as lag. */
type Progress = ShownPartition & { readonly lagRecords: number };

/**
 * Returns null for a missing or negative offset. Clients commit a negative offset to fall back on their reset policy.
 */
export function positionOf(stored: { readonly offset: number } | undefined): number | null {
  return stored === undefined || stored.offset < 0 ? null : stored.offset;
}

/**
 * Computes the progress of groups from memory. It yields to the event loop, because there may be 100,000 partitions.
 */
export class ProgressReader {
  readonly #topics: Topics;
  readonly #table: GroupTable;
  readonly #decodeAssignment: DecodeAssignment;
  #steps = 0;

  constructor(topics: Topics, table: GroupTable, decodeAssignment: DecodeAssignment) {
    this.#topics = topics;
    this.#table = table;
    this.#decodeAssignment = decodeAssignment;
  }

  /**
   * Visits, once each, the existing partitions in which the group has a committed offset or an assigned member, or
   * whose records it holds after its members have left. Without `topicIds`, it covers all topics.
   */
  async forEach(
    groupId: string,
    visit: (progress: Progress) => void,
    topicIds?: ReadonlySet<number>,
  ): Promise<void> {
    if (this.#isTurnOver()) await nextTurn();
    const visited = new Set<string>();
    const visitOnce = (topicPartition: GroupPartition, member: string | null): void => {
      const key = `${topicPartition.topicId}/${topicPartition.partition}`;
      const progress = visited.has(key)
        ? undefined
        : this.#progressOf(groupId, topicPartition, member);
      if (progress === undefined) return;
      visited.add(key);
      visit(progress);
    };
    // Assigned partitions count towards the lag even without a committed offset. The group table keeps the old
    // assignments during a rebalance, so the reported lag does not dip while partitions are reassigned.
    const isConsumer = this.#table.protocolType(groupId) === CONSUMER;
    const members = isConsumer ? this.#table.group(groupId)?.members : undefined;
    for (const { id, assignment } of members ?? []) {
      for (const { topic, partition } of this.#decodeAssignment(assignment)) {
        if (this.#isTurnOver()) await nextTurn();
        const topicId = this.#topics.named(topic)?.id;
        if (topicId === undefined || topicIds?.has(topicId) === false) continue;
        visitOnce({ topicId, partition }, id);
      }
    }
    for (const [id, member] of [...(this.#table.modern(groupId) ?? [])]) {
      for (const topicPartition of partitionsIn(member)) {
        if (this.#isTurnOver()) await nextTurn();
        if (topicIds?.has(topicPartition.topicId) !== false) visitOnce(topicPartition, id);
      }
    }
    for (const offset of this.#offsetsOf(groupId, topicIds)) {
      if (this.#isTurnOver()) await nextTurn();
      if (positionOf(offset) !== null) visitOnce(offset, null);
    }
    for (const topicId of this.#table.vacatedTopicIdsOf(groupId)) {
      if (topicIds?.has(topicId) === false) continue;
      const count = this.#topics.withId(topicId)?.partitionCount ?? 0;
      for (let partition = 0; partition < count; partition++) {
        if (this.#isTurnOver()) await nextTurn();
        visitOnce({ topicId, partition }, null);
      }
    }
  }

  /** The lag of a group in each topic, keyed by topic name. */
  async lags(groupId: string, topicIds?: ReadonlySet<number>): Promise<Map<string, number>> {
    const lags = new Map<string, number>();
    const add = ({ topic, lagRecords }: Progress): void =>
      void lags.set(topic, (lags.get(topic) ?? 0) + lagRecords);
    await this.forEach(groupId, add, topicIds);
    return lags;
  }

  *#offsetsOf(groupId: string, topicIds?: ReadonlySet<number>): Generator<PartitionOffset, void> {
    if (topicIds === undefined) yield* this.#table.offsets(groupId);
    else for (const topicId of topicIds) yield* this.#table.offsetsIn(groupId, topicId);
  }

  #isTurnOver(): boolean {
    return ++this.#steps % coordinatorLimits.groupElementsPerTurn === 0;
  }

  /** Undefined if there is no such partition. */
  #progressOf(
    groupId: string,
    topicPartition: GroupPartition,
    member: string | null,
  ): Progress | undefined {
    const { topicId, partition } = topicPartition;
    const topic = this.#topics.withId(topicId)?.name;
    const range = topic === undefined ? undefined : this.#rangeOf(topic, partition);
    if (topic === undefined || range === undefined) return undefined;
    const { lowestOffset, nextOffset: end } = range;
    const committed = positionOf(this.#table.offset(groupId, topicPartition));
    const lagRecords = this.#topics.countRecords(
      topicPartition,
      Math.max(lowestOffset, committed ?? 0),
    );
    return { topic, partition, committed, end, lagRecords, member, problem: null };
  }

  /**
   * Returns a partition's offset range. Takes it from the topic list if possible, because partition readers stay in
   * memory once opened, and there may be 100,000 partitions.
   */
  #rangeOf(
    topic: string,
    partition: number,
  ): { readonly lowestOffset: number; readonly nextOffset: number } | undefined {
    const listed = this.#topics.listed.named(topic);
    if (listed !== undefined) return listed.partitions[partition];
    const reader = this.#topics.partition({ topic, partition });
    return reader && { lowestOffset: reader.lowestOffset, nextOffset: reader.highWatermark };
  }
}
