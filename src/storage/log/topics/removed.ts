import { DEFAULT_TOPIC_ID } from "#base";
import type { IsRemoved } from "../format/emptied-entries.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { Erasures } from "./erasures.ts";
import type { Partition, TopicTable } from "./topic-table.ts";

/** The data that determines whether a batch is removed or erased: a `TopicTable`, or an excerpt of one. */
export interface RemovalTable extends Pick<TopicTable, "isIncomplete"> {
  readonly erasures: Erasures;
  partition(id: PartitionId): Pick<Partition, "lowestOffset" | "ownLowestOffset"> | undefined;
  withId(topicId: number): object | undefined;
}

/**
 * The state that determines which records are removed. `topics` applies to named topics. In the `default` topic, all
 * records below `lowestOffset` are removed.
 */
export interface RemovalRules {
  readonly topics: RemovalTable;
  readonly lowestOffset: number;
}

export interface Removed extends RemovalRules {
  readonly topics: TopicTable;
}

/**
 * Returns the predicate that selects which batches are dropped when entries are rewritten. `replace/proof.ts` verifies
 * the result independently, so that it can detect a bug in this predicate.
 */
export function isRemovedIn({ topics, lowestOffset }: RemovalRules): IsRemoved {
  return (id, endOffset) => {
    if (id.topicId === DEFAULT_TOPIC_ID) return endOffset <= lowestOffset;
    const partition = topics.partition(id);
    if (partition !== undefined) {
      if (endOffset <= partition.lowestOffset) return true;
      return endOffset <= partition.ownLowestOffset && "compacted";
    }
    // An unknown topic id means a deleted topic or a superseded compacted copy, so the batch can be dropped. But if the
    // table is incomplete, a damaged entry may have created the topic, so the batch must be kept.
    return !topics.isIncomplete && topics.withId(id.topicId) === undefined;
  };
}
