import { compactionOf } from "#base";
import type { TopicCompaction } from "#base";
import type { CommittedTopics, StoredTopic } from "#storage/log";

/** A topic whose compaction is enabled. The object's identity is stable until the topic's settings change. */
export interface CompactedTopic {
  readonly topic: StoredTopic;
  readonly compaction: Extract<TopicCompaction, { state: "enabled" | "invalid" }>;
}

interface Known {
  readonly settings: StoredTopic["settings"];
  readonly compacted: CompactedTopic | "none" | "disabled";
}

/** Finds the compacted topics. There can be 100,000 topics, so each topic's settings are parsed only once. */
export class CompactedTopics {
  readonly #committed: Pick<CommittedTopics, "removals" | "table">;
  readonly #known = new WeakMap<StoredTopic, Known>();
  #removals = -1;
  #all: readonly CompactedTopic[] = [];
  #disabledCount = 0;

  constructor(committed: Pick<CommittedTopics, "removals" | "table">) {
    this.#committed = committed;
  }

  get all(): readonly CompactedTopic[] {
    this.#update();
    return this.#all;
  }

  /** The number of topics with the policy `compact` whose compaction is not enabled, so that they keep all records. */
  get disabledCount(): number {
    this.#update();
    return this.#disabledCount;
  }

  /** Whether the topic still exists with these settings. */
  isCurrent(compacted: CompactedTopic): boolean {
    const { topic } = compacted;
    return this.#committed.table.withId(topic.id) === topic && this.#of(topic) === compacted;
  }

  #update(): void {
    // Rebuild the list only if a topic may have changed. Despite its name, the `removals` counter also increases
    // whenever a topic is created, changed or deleted.
    const { removals, table } = this.#committed;
    if (removals === this.#removals) return;
    this.#removals = removals;
    const all: CompactedTopic[] = [];
    this.#disabledCount = 0;
    for (const topic of table.all) {
      const compacted = this.#of(topic);
      if (compacted === "disabled") this.#disabledCount += 1;
      else if (compacted !== "none") all.push(compacted);
    }
    this.#all = all;
  }

  #of(topic: StoredTopic): Known["compacted"] {
    const { settings } = topic;
    if (settings["cleanup.policy"] === undefined) return "none";
    const known = this.#known.get(topic);
    if (known?.settings === settings) return known.compacted;
    const compaction = compactionOf(settings);
    const compacted =
      compaction.state === "none" || compaction.state === "disabled"
        ? compaction.state
        : { topic, compaction };
    this.#known.set(topic, { settings, compacted });
    return compacted;
  }
}
