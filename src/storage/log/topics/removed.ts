import type { PartitionId } from "../format/topic-entry.ts";
import type { Erasures } from "./erasures.ts";
import type { Partition, TopicTable } from "./topic-table.ts";

/** What decides whether a batch is removed or erased: a `TopicTable`, or an excerpt of one. */
export interface RemovalTable extends Pick<TopicTable, "isIncomplete"> {
  readonly erasures: Erasures;
  partition(id: PartitionId): Pick<Partition, "lowestOffset" | "ownLowestOffset"> | undefined;
  withId(topicId: number): object | undefined;
}
