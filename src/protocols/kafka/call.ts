import { ProglogError } from "#base";
import type { AppendOrigin, Observer, Sender, TopicSettings } from "#base";
import type { Coordinator, GroupClient } from "#groups/kafka/driver";
import { NO_TOPIC_ID, OPERATIONS, permissionOfKafka, TopicIds } from "#server/service";
import type {
  CallAccess,
  ClientSession,
  ConnectionDebts,
  ClientSoftware,
  ClientTable,
  ClusterControl,
  ConnectionLimit,
  Gate,
  KafkaApiName,
  KafkaClientTraits,
  PartitionReader,
  Topics,
  Transactions,
} from "#server/service";
import type { AppendQueue } from "./append-queue.ts";
import { brokersOf } from "./brokers.ts";
import type { Availability, Brokers, HostPort } from "./brokers.ts";
import { KAFKA_ERROR } from "./errors.ts";
import type { ReadAhead } from "./fetch/read-ahead.ts";
import type { ReadReplicas } from "./fetch/read-replicas.ts";
import type { Redirects } from "./fetch/redirects.ts";
import type { FetchSession } from "./fetch/session.ts";
import type { InterceptorOf } from "./interceptor.ts";
import type { KnownClients } from "./known-clients.ts";
import type { Authentication, KafkaLogin } from "./login.ts";
import type { ProducerOrder } from "./producer-order.ts";
import type { RequestMemory } from "./request-memory.ts";
import type { ProducePace } from "./throttling.ts";
import type { Timeouts } from "./timeouts.ts";

export type Interceptor = InterceptorOf<KafkaCall>;

/** The server components and settings that request handlers use. */
export interface KafkaServices {
  readonly topics: Topics;
  /** Use this only to read transaction state. To change the state, use `coordinator.transactions`. */
  readonly transactions: Transactions;
  /** The name of this server. */
  readonly name: string;
  /** A server's address for the clients of this listener, or undefined if that server has no such listener. */
  readonly addressOf: (name: string) => HostPort | undefined;
  /** Reports which other servers are available. If undefined, all servers are treated as available. */
  readonly availability?: Availability | undefined;
  /** A server's rack, or undefined if it has none. */
  readonly rackOf?: ((name: string) => string | undefined) | undefined;
  /** If undefined, only the leader serves consumers. */
  readonly readReplicas?: ReadReplicas | undefined;
  /** Performs administrative changes, such as creating or deleting a topic. */
  readonly control: ClusterControl;
  /** Create unknown topics when a client asks for them. */
  readonly createsTopics: boolean;
  /** The defaults for topics that Kafka clients create. */
  readonly newTopics: { readonly partitions: number; readonly settings: TopicSettings };
  /** The bounds of the session and transaction timeouts that clients may request. */
  readonly timeoutsMs: Readonly<Record<"sessionMin" | "sessionMax" | "transactionMax", number>>;
  readonly coordinator: Coordinator;
  /** Checks permissions. If undefined, every client has all permissions. */
  readonly gate: Gate | undefined;
  /** If undefined, no SASL login is required. TLS or `gate` may still require clients to identify themselves. */
  readonly authentication: Authentication | undefined;
  /** Returns the ACL rules as subject, object and action, or undefined unless the ACL uses the built-in model. */
  readonly accessLines?: (() => readonly (readonly string[])[] | undefined) | undefined;
  readonly observer: Observer;
  /** Counts the traffic of each client, and applies the quotas. Default: a table of its own, without quotas. */
  readonly clients?: ClientTable | undefined;
  readonly intercept?: Interceptor | undefined;
  /** Default: connections are not limited. */
  readonly connectionLimit?: ConnectionLimit | undefined;
}

/** The state shared by the requests of one connection. */
export interface ConnectionState {
  /** The client's `address:port`. */
  readonly name: string;
  /** The connection's sequence number on this server, starting at 1. */
  readonly number: number;
  /**
   * Lets the state of a transactional id check whether its producer is still connected. That state outlives the
   * connection, so it references this small object rather than keeping the whole connection state in memory.
   */
  readonly client: { isConnected: boolean };
  readonly appends: AppendQueue;
  readonly order: ProducerOrder;
  readonly timeouts: Timeouts;
  readonly pace: ProducePace;
  readonly debts: ConnectionDebts;
  readonly ahead: ReadAhead;
  readonly fetchSession: FetchSession;
  readonly redirects: Redirects;
  /** Resolves when this connection's latest OffsetCommit has been passed to its group. */
  lastCommit: Promise<void> | undefined;
  /** The library that the client has named in ApiVersions on this connection. */
  software?: ClientSoftware | undefined;
  /** The version of the client's ApiVersions request. */
  handshakeVersion?: number | undefined;
  /** The correlation id of the first request on this connection. */
  firstCorrelationId?: number | undefined;
  /** Shared by all connections of the server. */
  readonly knownClients: KnownClients;
  /** The client has closed its side of the connection. */
  hasEnded: boolean;
}

/** One request, and the client that sent it. */
export class KafkaCall {
  readonly services: KafkaServices;
  readonly version: number;
  /** The client's identity and authentication state. */
  readonly login: KafkaLogin;
  readonly api: KafkaApiName;
  #access: CallAccess | undefined;
  #topicIds: TopicIds | undefined;
  #barrier: Promise<void> | undefined;
  /** The name that the client gives itself. */
  readonly clientId: string;
  /** The client's address, in Kafka's display format. */
  readonly clientHost: string;
  /** Counts the client's traffic, and has its quotas. */
  readonly session: ClientSession;
  readonly connection: ConnectionState;
  /** Aborted when the connection closes or the server shuts down, so that the request stops waiting. */
  readonly ending: AbortSignal;
  /**
   * The size of this request, including its length prefix. If the receive buffer has exactly this size, no other
   * request shares the buffer, so the handler can free it.
   */
  readonly frameBytes: number;
  /** Tracks the bytes that this request has reserved in the memory pools. */
  readonly memory: RequestMemory;

  constructor(
    services: KafkaServices,
    login: KafkaLogin,
    request: Pick<KafkaCall, "version" | "clientId" | "clientHost" | "connection" | "ending"> & {
      readonly api: KafkaApiName;
      readonly session: ClientSession;
      readonly frameBytes: number;
      readonly memory: RequestMemory;
    },
  ) {
    this.services = services;
    this.login = login;
    this.api = request.api;
    this.version = request.version;
    this.clientId = request.clientId;
    this.clientHost = request.clientHost;
    this.session = request.session;
    this.connection = request.connection;
    this.ending = request.ending;
    this.frameBytes = request.frameBytes;
    this.memory = request.memory;
  }

  get coordinator(): Coordinator {
    return this.services.coordinator;
  }

  get topics(): Topics {
    return this.services.topics;
  }

  get brokers(): Brokers {
    return brokersOf(this.topics.servers(), this.services);
  }

  /** Like `brokers`, but refreshes the other servers' availability first. For responses that list brokers. */
  async currentBrokers(): Promise<Brokers> {
    await this.services.availability?.refresh();
    return this.brokers;
  }

  get traits(): KafkaClientTraits {
    const { software, handshakeVersion, firstCorrelationId } = this.connection;
    return { version: this.version, software, handshakeVersion, firstCorrelationId };
  }

  /** The authenticated client's name; empty if the server does not identify clients. */
  get subject(): string {
    return this.login.caller?.subject ?? "";
  }

  get sender(): Sender {
    return this.session.sender;
  }

  /** The client's name and connection, which are passed to the log with each append. */
  get origin(): AppendOrigin {
    const { subject, connection } = this;
    const { clientId } = this.session;
    return { subject, clientId, deadlineMs: undefined, connection: connection.name };
  }

  /** The access checks for this request, or for another API; undefined without access control. */
  access(api: KafkaApiName = this.api): CallAccess | undefined {
    const open = (): CallAccess | undefined =>
      this.services.gate?.accessOf(this.login.caller, permissionOfKafka(api), `kafka/${api}`);
    return api === this.api ? (this.#access ??= open()) : open();
  }

  /** Whether the client has this request's permission for at least one topic or group. A denial is logged. */
  get isAllowedSomewhere(): boolean {
    return this.access()?.rejectionAtStart() === undefined;
  }

  /** Whether the client has the cluster-wide permission for `operation`. A denial is not logged. */
  mayUseCluster(operation: "monitor" | "administerCluster"): boolean {
    return this.access()?.withPermission(OPERATIONS[operation]).allowsSomething ?? true;
  }

  /** Identifies the client to the group coordinator. */
  get client(): GroupClient {
    const { clientId, connection } = this.sender;
    return { subject: this.subject, clientId, connection, access: this.access() };
  }

  /** Resolves once this server has applied every change that the cluster acknowledged before this request arrived. */
  readBarrier(): Promise<void> {
    return (this.#barrier ??= this.topics.readBarrier(this.ending));
  }

  /**
   * Waits until this server has all changes acknowledged so far, and resolves with false on failure. Unlike
   * `readBarrier`, it never reuses an earlier barrier. Call it after making a change, so that the client sees that
   * change if it queries this server next.
   */
  catchUp(): Promise<boolean> {
    return this.topics.readBarrier(this.ending).then(
      () => true,
      () => false,
    );
  }

  /**
   * Converts an exception to an error for the client. If the error's hint names a topic that the client has no
   * permission to list, the hint is removed.
   */
  shown(caught: unknown): ProglogError {
    const error = ProglogError.from(caught);
    return this.access()?.shown(error) ?? error;
  }

  /**
   * Returns a reader for the partition. Returns a Kafka error code instead if access is denied, the partition is
   * unknown, or this server does not serve the request. By default, only the leader does.
   */
  partition(
    topic: string,
    index: number,
    access: CallAccess | undefined,
    isServed: boolean = this.topics.isLeading,
  ): PartitionReader | number {
    if (!isAllowed(access, topic)) return KAFKA_ERROR.topicDenied;
    const log = this.topics.partition({ topic, partition: index });
    if (log !== undefined) return isServed ? log : KAFKA_ERROR.notLeader;
    // Consumers are sent to a read replica on purpose, so it must not mistake its own lag for a missing topic.
    const isCertain = isServed || this.services.readReplicas?.lease === undefined;
    return isCertain ? KAFKA_ERROR.unknownTopicOrPartition : KAFKA_ERROR.notLeader;
  }

  /** The id of a topic for clients; `NO_TOPIC_ID` if this server does not know the topic. */
  topicId(name: string): string {
    const number = this.topics.named(name)?.id;
    return number === undefined ? NO_TOPIC_ID : this.topicIdOf(number);
  }

  /** Like `topicId`, but from the topic's numeric id in the log. */
  topicIdOf(number: number): string {
    return this.#ids.of(number);
  }

  /** The topic with this id; undefined if this server does not know it, or if it is deleted. */
  topicWithId(id: string): string | undefined {
    const number = this.#ids.numberIn(id);
    return number === undefined ? undefined : this.topics.withId(number)?.name;
  }

  /** The reverse of `topicIdOf`, even for deleted topics; undefined if the id belongs to another cluster. */
  topicNumberIn(id: string): number | undefined {
    return this.#ids.numberIn(id);
  }

  get #ids(): TopicIds {
    return (this.#topicIds ??= new TopicIds(this.topics.clusterId));
  }
}

/**
 * Returns whether the client may use the topic, and logs the request's first denial. If access control is disabled,
 * `access` is undefined and every topic is allowed.
 */
export function isAllowed(access: CallAccess | undefined, topic: string): boolean {
  return access?.rejection(topic) === undefined;
}

/**
 * Compares the client's leader epoch with the term, and returns the error code. `known` is −1 if the client has no
 * epoch.
 */
export function epochError(known: number, term: number): number {
  if (known === -1 || known === term) return KAFKA_ERROR.none;
  return known < term ? KAFKA_ERROR.fencedLeaderEpoch : KAFKA_ERROR.unknownLeaderEpoch;
}
