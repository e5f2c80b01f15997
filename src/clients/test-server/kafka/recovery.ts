import type { TopicPartition } from "#base";
import type { Broker } from "./sessions.ts";
import type { KafkaTraffic } from "./traffic.ts";

/**
 * A consumer without a commit restarts at the end when it rejoins after a failover, and would skip what the test has
 * produced by then. Call this before the failover. The returned function tells whether those consumers fetch from the
 * new leader.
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
      // Ignore consumers with a running handler, because the handler may be waiting for the test.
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
