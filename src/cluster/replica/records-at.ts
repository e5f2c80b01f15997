import type { TopicPartition } from "#base";
import type { CommittedPartition } from "#storage/log";
import type { Replica } from "./replica.ts";

/** The committed records of a partition in a topic other than `default`; undefined if the replica does not have it. */
export function recordsAt(replica: Replica, of: TopicPartition): CommittedPartition | undefined {
  const found = replica.topicTable.named(of.topic)?.partitions[of.partition];
  return found && replica.log.records.partition(found);
}
