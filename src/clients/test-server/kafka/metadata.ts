import type { KafkaCall, MetadataRequest, MetadataResponse } from "#protocols/kafka";

/** kafkajs sends this version of Metadata, and no software name. */
const KAFKAJS_VERSION = 6;

/**
 * Hides the followers from kafkajs. Its consumer sleeps for `maxWaitTimeInMs`, 5 s by default, for each broker without
 * partitions, and awaits that before it recovers, rebalances or disconnects. A client that knows only the leader still
 * finds the next one, because `failover` restarts the crashed replica on the same port.
 */
export function withoutFollowers(
  response: MetadataResponse,
  { topics }: MetadataRequest,
  { version, connection }: KafkaCall,
): MetadataResponse {
  // `describeCluster()` names no topics.
  if (version !== KAFKAJS_VERSION || connection.software || !topics?.length) return response;
  const leaderId = response.topics.flatMap(({ partitions }) => partitions)[0]?.leaderId;
  const brokers = response.brokers.filter(({ nodeId }) => nodeId === leaderId);
  return brokers.length > 0 && leaderId === response.controllerId
    ? { ...response, brokers }
    : response;
}
