/**
 * # server: the services for clients
 *
 * The services of one commit log over gRPC and HTTP. They use the log through the interface
 * `CommitLog`, which answers appends when they are durable, reads committed records, and calls back
 * after each commit.
 *
 * - `log.v1.Log`: `produce` and `produce-stream` (pipelined, answered in order), `consume` and
 *   `consume-stream`. `Tails` serves all streams that follow the log, over gRPC and HTTP.
 * - `cluster.v1.Cluster`: `cluster-service`, for operators. The agent implements its interface
 *   `ClusterControl`, and `kafka` the part about consumer groups, `GroupControl`.
 * - HTTP and JSON: the files `http-*`. `http-gateway` passes requests to `http-routes`. Over HTTP/2
 *   it gets the requests of the gRPC server that are not gRPC (`http2-requests`). `http-origin`
 *   decides which web pages may send requests, and `http-openapi` describes the API.
 * - Permissions: `permissions` is the table of what each operation requires, on all ports.
 *   `call-access` applies it to one call. `gate` logs denials, and ends open calls whose permission
 *   is revoked.
 * - Memory: `grpc-connections` and `http-connections` count the memory held for each connection in
 *   one `meter`, for all ports. Beyond its limit the connections that hold the most are closed.
 *   `answer-room` delays answers before that happens.
 *
 * Invariants:
 *
 * - Records are passed as bytes between socket and log, without conversion.
 * - `limits` bounds the memory of each stream and server, and the time of each turn of the event
 *   loop.
 * - The work for a call ends with the call.
 * - `notAppended` is set only for appends that were rejected before they were proposed.
 *
 * Not in this folder: the identity and the permissions of callers (`auth`), the ports
 * (`transport`), and the implementation of the log (`replica`).
 */
export type { CallAccess, Caller, GroupClaims } from "./access/call-access.ts";
export { type Authorizer, Gate, type GateOptions } from "./access/gate.ts";
export {
  type KafkaApiName,
  permissionOfKafka,
  permissionOfMethod,
  permissionOfRoute,
} from "./access/permissions.ts";
export { appendRecord } from "./append-record.ts";
export type { ClusterControl } from "./cluster-control.ts";
export {
  type ClusterCommitLog,
  type CommitLog,
  offsetsSince,
  type TopicState,
} from "./commit-log.ts";
export {
  awaitFreshness,
  checkOffsets,
  consume,
  needsFreshness,
  readRecord,
  type ReadRequest,
} from "./consume.ts";
export { type ExternalPort, serversFrom } from "./external-port.ts";
export { failureOf, refusalOf } from "./failures.ts";
export type { GroupControl } from "./group-control.ts";
export { Linked, LinkedList } from "./linked-list.ts";
export { AnswerPlace, AnswerRoom } from "./memory/answer-room.ts";
export { type Account, headersCost, Holding, Meter, processMeter } from "./memory/meter.ts";
export {
  firstAtTime,
  newestRecord,
  SEARCH_MEMORY_BYTES,
  type TimedOffset,
} from "./offsets-by-time.ts";
export { BATCHES, type RecordFormat, type TailFormat } from "./tails/page.ts";
export type { TailOptions, TailSink, TailStream } from "./tails/stream.ts";
export { Tails } from "./tails/tails.ts";
export { NO_TOPIC_ID, TopicIds } from "./topic-ids.ts";
export { type Access, isBehind, listTopics, tailsOf, targetOf } from "./topics.ts";
