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

/** Defines the removed records: by the table for named topics, and by `lowestOffset` for `default`. */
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
    // The batch belongs to a deleted topic or a superseded copy, unless the entry that created it is damaged.
    return !topics.isIncomplete && topics.withId(id.topicId) === undefined;
  };
}
