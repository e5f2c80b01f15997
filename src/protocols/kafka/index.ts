/**
 * # protocols/kafka: the port for Kafka's clients
 *
 * Kafka's clients produce to the topics of this cluster, and read them. The leader of the Raft group is the leader of
 * all partitions, so clients send all record requests to it. Any server can tell them which server leads. The leader
 * may redirect a consumer to a follower (`fetch/route.ts`).
 *
 * Messages are described as tables, from which their codecs are derived. Each family of requests has a file of tables
 * in `messages`, and a file of handlers in `requests`. The folder `fetch` holds fetch sessions and the read path.
 *
 * A `connection` orders its requests. Each goes from the `inbox` through the `responder` to the `outbox`.
 *
 * Invariants:
 *
 * - Record batches go from the socket to the log and back as bytes.
 * - Every limit is in `limits`. A request that cannot be understood closes its connection, because the protocol has no
 *   other way to reject it. Other connections are not affected.
 * - A batch is acknowledged when it is committed, whatever `acks` says.
 *
 * Not in this folder: the port itself (`transport`), permissions (`service`), passwords and tokens (`auth`), consumer groups
 * (`groups/kafka`), and accepting unknown producers at any sequence, as Kafka does (`AppendOptions.adoptsProducer`).
 */
import * as limits from "./limits.ts";

export { topicsOf as subscribedTopics } from "#groups/kafka/core";
export { decodeAssignment } from "./assignment.ts";
export type { Availability, HostPort } from "./brokers.ts";
export type { Interceptor, KafkaCall } from "./call.ts";
export type {
  OwnReadLease,
  ReadOffer,
  ReadReplica,
  ReadReplicas,
  ReadState,
} from "./fetch/read-replicas.ts";
export type {
  ConsumerHeartbeatResponse,
  FetchRequest,
  FetchResponse,
  MetadataRequest,
  MetadataResponse,
} from "./interceptor.ts";
export { OAUTHBEARER, type Authentication } from "./login.ts";
export { KafkaServer } from "./kafka-server.ts";

/** Detects a Kafka client from the first bytes of a connection, which must be a valid request length. */
export function sniffKafka(bytes: Uint8Array): "yes" | "no" | "maybe" {
  if (bytes.length < 4) {
    return (bytes[0] ?? 0) <= limits.kafkaRequestBytesMax >>> 24 ? "maybe" : "no";
  }
  const length = new DataView(bytes.buffer, bytes.byteOffset).getInt32(0);
  return length >= 0 && length <= limits.kafkaRequestBytesMax ? "yes" : "no";
}
export { withoutSession } from "./fetch/session.ts";
