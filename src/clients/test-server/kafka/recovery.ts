import type { TopicPartition } from "#base";
import type { Broker } from "./sessions.ts";
import type { KafkaTraffic } from "./traffic.ts";

/**
 * Call this before a failover. Returns a function that tells whether the consumers without a committed offset have
 * resumed fetching from the new leader. The test must not produce until then: such a consumer restarts at the end of
 * the partition when it rejoins, so it would skip those records.
 */
export function watchRecovery(
  previous: Broker,
  { sessions, fetches }: KafkaTraffic,
): (leader: Broker) => boolean {
  const positionsOf = ({ topics }: Broker, clientId: string, partition: TopicPartition) => {
    const log = topics.partition(partition);
    return log === undefined ? [] : fetches.positionsOf(clientId, log);
  };
  const awaited = sessions.connected.flatMap(({ group, clientId, partitions }) =>
    partitions.flatMap((partition) => {
      const log = previous.topics.partition(partition);
      if (log === undefined || previous.coordinator?.table?.offset(group, log) !== undefined) {
        return [];
      }
      // Do not wait for consumers whose handler is still running. That could deadlock if the handler waits for the
      // test.
      const fetching = positionsOf(previous, clientId, partition).filter(
        ({ heldTo }) => heldTo === 0,
      );
      return { clientId, partition, count: fetching.length };
    }),
  );
  return (leader) =>
    awaited.every(
      ({ clientId, partition, count }) => positionsOf(leader, clientId, partition).length >= count,
    );
}
