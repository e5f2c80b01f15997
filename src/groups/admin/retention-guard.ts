/**
 * Reports the progress of worker groups and Kafka groups to retention, so that it does not delete unfinished records.
 */
import { ProglogError } from "#base";
import type { GroupKinds, GroupProgress, ProgressLookup, RetentionGuard, TopicState } from "#base";
import { assignedTopicsIn, changedPartitionsIn, groupIdIn } from "#groups/kafka/core";
import type { GroupTable, TopicKey } from "#groups/kafka/core";
import { notCoordinating } from "#groups/kafka/driver";
import type { GroupService, LoadedGroups } from "#groups/kafka/driver";
import type { ConsumerControl, ConsumerTable } from "#server/service";
import type { RemovalFence } from "./removal-fence.ts";

export interface GroupRetentionGuardOptions {
  readonly kafka: GroupService;
  readonly consumers: ConsumerControl;
  readonly fence: RemovalFence;
}

/** Stands for a group whose position is about to change, so it may need any record. */
const UNSETTLED: readonly GroupProgress[] = [{ group: "", offset: 0, lettersFrom: 0 }];

export class GroupRetentionGuard implements RetentionGuard {
  readonly #options: GroupRetentionGuardOptions;

  constructor(options: GroupRetentionGuardOptions) {
    this.#options = options;
  }

  get loadedProgress(): ProgressLookup {
    const { consumers, kafka } = this.#options;
    kafka.running?.forgetUnused();
    return lookupIn(consumers.table, kafka.running?.table);
  }

  get isLoaded(): boolean {
    const { consumers, kafka } = this.#options;
    const isLoading = kafka.running !== undefined && kafka.running.table === undefined;
    return consumers.table !== undefined && !isLoading;
  }

  estimate(kinds: GroupKinds): Promise<ProgressLookup> {
    return this.#withGroups(kinds, (workers, kafka) =>
      Promise.resolve(lookupIn(workers, kafka?.table)),
    );
  }

  removing(
    kinds: GroupKinds,
    topics: ReadonlySet<string>,
    propose: (progressOf: ProgressLookup) => Promise<void>,
  ): Promise<void> {
    const { consumers, fence } = this.#options;
    return this.#withGroups(kinds, (workers, kafka) =>
      workers.whenCommitted(() => {
        if (consumers.table !== workers || kafka?.coordinator.table !== kafka?.table) {
          throw notCoordinating();
        }
        const progressOf = lookupIn(workers, kafka?.table);
        const rewound = kafka && rewoundTopicIds(kafka);
        const isJoined = kafka && joinedTopics(kafka);
        // Retention must not delete from a topic in which a group may be about to start or rewind.
        const settledOf: ProgressLookup = (topic, partition) =>
          fence.isPinned(topic.name) || rewound?.has(topic.id) || isJoined?.(topic)
            ? UNSETTLED
            : progressOf(topic, partition);
        return fence.removing(topics, propose(settledOf));
      }),
    );
  }

  /**
   * Calls `use` with the worker groups, and for `all` with the Kafka groups too. Retention must keep records for Kafka
   * groups even if this leader has no Kafka port, because their consumers may resume under a later leader that has one.
   */
  async #withGroups<T>(
    kinds: GroupKinds,
    use: (workers: ConsumerTable, kafka: LoadedGroups | undefined) => Promise<T>,
  ): Promise<T> {
    const { consumers, kafka } = this.#options;
    if (consumers.damage !== undefined) throw consumers.damage;
    // If the groups are still loading, fail instead of waiting, because loading can block on the archive. A server
    // without a Kafka port does not load the Kafka groups in advance. On such a server, `kafka.use` loads them on
    // demand.
    const workers = consumers.table;
    if (workers === undefined || (kinds === "all" && !this.isLoaded)) {
      throw new ProglogError("UNAVAILABLE", "the consumer groups are not loaded yet");
    }
    return kinds === "all" ? kafka.use((groups) => use(workers, groups)) : use(workers, undefined);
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
 * Adds each Kafka group's progress in the partition to `all`. A group of the topic that has not committed in this
 * partition counts as being at offset 0. Its members may not have reached this partition yet, so retention must keep
 * the records.
 */
function addKafkaGroups(
  all: GroupProgress[],
  table: GroupTable,
  topic: TopicState,
  partition: number,
): void {
  for (const group of table.readersOf(topic)) {
    const committed = table.offset(group, { topicId: topic.id, partition })?.offset ?? 0;
    all.push({ group, offset: Math.max(0, committed), isKafka: true });
  }
}

/** Returns a test for whether an entry that is not committed yet assigns a topic to a group that does not hold it. */
function joinedTopics({ coordinator, table }: LoadedGroups): (topic: TopicState) => boolean {
  const assignees = new Map<TopicKey, Set<string>>();
  for (const entry of coordinator.pendingEntries) {
    const group = groupIdIn(entry);
    for (const key of assignedTopicsIn(entry)) {
      assignees.set(key, (assignees.get(key) ?? new Set<string>()).add(group));
    }
  }
  return (topic) => {
    const groups = [topic.id, topic.name].flatMap((key) => [...(assignees.get(key) ?? [])]);
    if (groups.length === 0) return false;
    const readers = new Set(table.readersOf(topic));
    return groups.some((group) => !readers.has(group));
  };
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
