import type { RequestedTarget } from "#api/codecs";
import { DEFAULT_TOPIC, type Priority, PRIORITY_PARTITIONS } from "#base";

/** Where records go. `isWholeTopic` stands for `partition: "all"`, whose results always name the partition. */
export interface SendTarget extends RequestedTarget {
  readonly isWholeTopic?: boolean;
}

/** Whether the target is a whole topic, in which keys select the partitions. `default` never has more than one. */
export function spansPartitions({ log, partition, isWholeTopic }: SendTarget): boolean {
  return isWholeTopic === true || (partition === undefined && log !== "" && log !== DEFAULT_TOPIC);
}

/** What is needed to place a record with a priority, and to place it again if its topic is recreated. */
export interface PriorityChoice {
  readonly priority: Priority;
  /** Whether the topic is assumed to have priorities. */
  readonly applies: boolean;
  /** Where the record goes if the topic has none. */
  readonly named: SendTarget;
}

export function targetOfChoice({ priority, applies, named }: PriorityChoice): SendTarget {
  if (!applies) return named;
  return { log: named.log, create: named.create, partition: PRIORITY_PARTITIONS[priority] };
}

/** Whether the caller has named a partition that is not that of the priority. */
export function isContradictory({ priority, named }: PriorityChoice): boolean {
  const { partition, isWholeTopic } = named;
  return (
    isWholeTopic !== true && partition !== undefined && partition !== PRIORITY_PARTITIONS[priority]
  );
}
