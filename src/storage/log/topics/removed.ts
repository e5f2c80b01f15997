import { DEFAULT_TOPIC_ID } from "#base";
import type { IsRemoved } from "../format/emptied-entries.ts";
import type { PartitionId } from "../format/topic-entry.ts";
import type { Erasures } from "./erasures.ts";
import type { Partition, TopicTable } from "./topic-table.ts";

/** What decides whether a batch is removed or erased: a `TopicTable`, or an excerpt of one. */
export interface RemovalTable extends Pick<TopicTable, "isIncomplete"> {
  readonly erasures: Erasures;
  partition(id: PartitionId): Pick<Partition, "lowestOffset" | "ownLowestOffset"> | undefined;
  withId(topicId: number): object | undefined;
}

/** What is removed: records of topics as the table says, and those of `default` below an offset. */
export interface RemovalRules {
  readonly topics: RemovalTable;
  readonly lowestOffset: number;
}

export interface Removed extends RemovalRules {
  readonly topics: TopicTable;
}

/** Chooses the batches that a copy drops. `replace/proof.ts` checks the result without this function. */
export function isRemovedIn({ topics, lowestOffset }: RemovalRules): IsRemoved {
  return (id, endOffset) => {
    if (id.topicId === DEFAULT_TOPIC_ID) return endOffset <= lowestOffset;
    const partition = topics.partition(id);
    if (partition !== undefined) {
      if (endOffset <= partition.lowestOffset) return true;
      return endOffset <= partition.ownLowestOffset && "compacted";
    }
    // A deleted topic or a former copy, unless the entry that created it is damaged.
    return !topics.isIncomplete && topics.withId(id.topicId) === undefined;
  };
}
