/** The progress of both kinds of groups, for topics with `retention.unfinished=keep`. */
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
        // Report no groups for a pinned or rewound topic, because a topic without groups keeps all its records.
        const settledOf: ProgressLookup = (topic, partition) =>
          fence.isPinned(topic.name) || rewound.has(topic.id) ? [] : progressOf(topic, partition);
        return fence.removing(topics, propose(settledOf));
      }),
    );
  }

  /** Kafka's groups count even if this leader has no Kafka port, because the next leader may have one. */
  async #withGroups<T>(
    use: (workers: ConsumerTable, kafka: LoadedGroups) => Promise<T>,
  ): Promise<T> {
    const { consumers, kafka } = this.#options;
    if (consumers.damage !== undefined) throw consumers.damage;
    // Fail instead of waiting for the groups to load, because loading can block on the archive. `kafka.use` below loads
    // groups only if this server has no Kafka port.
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
 * A group holds back retention in all partitions once it has committed in any, because its members may not have reached
 * the others yet.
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

/** The topics in which a pending commit adds a Kafka group, or lowers or deletes an offset. */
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
