/**
 * Reports the progress of native and Kafka consumer groups to retention, so that it does not delete unprocessed records
 * from topics with `retention.unfinished=keep`.
 */
import { ProglogError } from "#base";
import type { GroupProgress, ProgressLookup, RetentionGuard, TopicState } from "#base";
import { changedPartitionsIn, groupIdIn } from "#groups/kafka/core";
import type { GroupTable } from "#groups/kafka/core";
import { notCoordinating } from "#groups/kafka/driver";
import type { GroupService, LoadedGroups } from "#groups/kafka/driver";
import type { ConsumerControl, ConsumerTable } from "#server/service";
import type { RemovalFence } from "./removal-fence.ts";

export interface GroupRetentionGuardOptions {
  readonly kafka: GroupService;
  readonly consumers: ConsumerControl;
  readonly fence: RemovalFence;
}

export class GroupRetentionGuard implements RetentionGuard {
  readonly #options: GroupRetentionGuardOptions;

  constructor(options: GroupRetentionGuardOptions) {
    this.#options = options;
  }

  get loadedProgress(): ProgressLookup {
    const { consumers, kafka } = this.#options;
    return lookupIn(consumers.table, kafka.running?.table);
  }

  estimate(): Promise<ProgressLookup> {
    return this.#withGroups((workers, { table }) => Promise.resolve(lookupIn(workers, table)));
  }

  removing(
    topics: ReadonlySet<string>,
    propose: (progressOf: ProgressLookup) => Promise<void>,
  ): Promise<void> {
    const { consumers, fence } = this.#options;
    return this.#withGroups((workers, kafka) =>
      workers.whenCommitted(() => {
        if (consumers.table !== workers || kafka.coordinator.table !== kafka.table) {
          throw notCoordinating();
        }
        const progressOf = lookupIn(workers, kafka.table);
        const rewound = rewoundTopicIds(kafka);
        // Retention must not delete from a topic in which a group may be about to rewind. Report no groups for that
        // topic: with `retention.unfinished=keep`, a topic without groups keeps all its records.
        const settledOf: ProgressLookup = (topic, partition) =>
          fence.isPinned(topic.name) || rewound.has(topic.id) ? [] : progressOf(topic, partition);
        return fence.removing(topics, propose(settledOf));
      }),
    );
  }

  /**
   * Calls `use` with the native and the Kafka groups. Retention must keep records for Kafka groups even if this leader
   * has no Kafka port, because their consumers may resume under a later leader that has one.
   */
  async #withGroups<T>(
    use: (workers: ConsumerTable, kafka: LoadedGroups) => Promise<T>,
  ): Promise<T> {
    const { consumers, kafka } = this.#options;
    if (consumers.damage !== undefined) throw consumers.damage;
    // If the groups are still loading, fail instead of waiting, because loading can block on the archive. A server
    // without a Kafka port does not load the Kafka groups in advance. On such a server, `kafka.use` loads them on
    // demand.
    const workers = consumers.table;
    const isLoading = kafka.running !== undefined && kafka.running.table === undefined;
    if (workers === undefined || isLoading) {
      throw new ProglogError("UNAVAILABLE", "the consumer groups are not loaded yet");
    }
    return kafka.use((groups) => use(workers, groups));
  }
}

function lookupIn(
  workers: ConsumerTable | undefined,
  kafka: GroupTable | undefined,
): ProgressLookup {
  return (topic, partition) => {
    const all = workers?.progressIn(topic, partition) ?? [];
    if (kafka !== undefined) addKafkaGroups(all, kafka, topic, partition);
    return all;
  };
}

/**
 * Adds each Kafka group's progress in the partition to `all`. A group that has committed only in other partitions of
 * the topic counts as being at offset 0. Its members may not have reached this partition yet, so retention must keep
 * the records.
 */
function addKafkaGroups(
  all: GroupProgress[],
  table: GroupTable,
  { id: topicId }: TopicState,
  partition: number,
): void {
  for (const group of table.groupIdsIn(topicId)) {
    const committed = table.offset(group, { topicId, partition })?.offset ?? 0;
    all.push({ group, offset: Math.max(0, committed) });
  }
}

/**
 * Returns the topics in which a Kafka group may soon need older records. In these topics, an entry that is not
 * committed yet lowers or deletes a group's offset, or stores the group's first offset for a partition.
 */
function rewoundTopicIds({ coordinator, table }: LoadedGroups): Set<number> {
  const topicIds = new Set<number>();
  for (const entry of coordinator.pendingEntries) {
    for (const change of changedPartitionsIn(entry)) {
      const stored = table.offset(groupIdIn(entry), change)?.offset ?? Infinity;
      if (change.metadata === null || change.offset < stored) topicIds.add(change.topicId);
    }
  }
  return topicIds;
}
