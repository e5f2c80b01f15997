/**
 * Omits the followers from the Metadata responses to kafkajs consumers. If a listed broker leads none of a consumer's
 * partitions, kafkajs sleeps for `maxWaitTimeInMs` (5 s by default) instead of fetching from that broker. The consumer
 * cannot recover, rebalance or disconnect until the sleep ends.
 *
 * A client that has only the leader's address still finds the next leader, because `failover` restarts the crashed
 * replica on the same port.
 */
import type { KafkaCall, MetadataRequest, MetadataResponse } from "#protocols/kafka";
import { BOOTSTRAP_APIS } from "./new-connections.ts";

/** Used to recognize kafkajs, which sends this Metadata API version and does not report a client software name. */
const KAFKAJS_VERSION = 6;

export class HiddenFollowers {
  /** True once the followers have been removed from at least one Metadata response. */
  isUsed = false;
  /**
   * Whether each connection belongs to a consumer. A connection with no entry yet is treated as a consumer for its
   * first Metadata request, because `subscribe()` requests metadata before the consumer joins its group.
   */
  readonly #isConsumer = new WeakMap<object, boolean>();

  note({ api, connection }: KafkaCall): void {
    if (api === "JoinGroup" || api === "Heartbeat") {
      this.#isConsumer.set(connection, true);
    } else if (!BOOTSTRAP_APIS.has(api)) {
      this.#isConsumer.set(connection, this.#isConsumer.get(connection) ?? false);
    }
  }

  /**
   * Removes the followers from a Metadata response to a kafkajs consumer. `isAssigning` is true while a member with
   * this client id is between JoinGroup and SyncGroup. Such a member may request metadata on any of its connections.
   */
  filter(
    { topics }: MetadataRequest,
    response: MetadataResponse,
    { version, connection }: KafkaCall,
    isAssigning: boolean,
  ): MetadataResponse {
    const isKafkajs = version === KAFKAJS_VERSION && !connection.software;
    const isConsumer = this.#isConsumer.get(connection);
    this.#isConsumer.set(connection, isConsumer ?? false);
    // Admin clients need the full broker list, because they may contact every broker. A request without topics, which
    // is what `describeCluster()` sends, is therefore not filtered.
    if (!isKafkajs || !topics?.length || (isConsumer === false && !isAssigning)) return response;
    const leaderId = response.topics.flatMap(({ partitions }) => partitions)[0]?.leaderId;
    const brokers = response.brokers.filter(({ nodeId }) => nodeId === leaderId);
    if (brokers.length === 0 || leaderId !== response.controllerId) return response;
    this.isUsed = true;
    return { ...response, brokers };
  }
}
