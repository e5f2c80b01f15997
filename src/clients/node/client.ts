import {
  decodeGetServersResponse,
  encodeGetServersRequest,
  type ServerListings,
} from "#api/codecs";
import {
  ALL_PARTITIONS,
  reading,
  type ReclaimStatus,
  throwToCaller,
  type TopicInfo,
  withFields,
} from "#base";
import { Admin, type TopicOptions, type WholeTopicOptions } from "#clients/core";
import { checkTarget, ownTopic } from "./arguments.ts";
import { Calls } from "./calls.ts";
import type { CallOptions } from "./connection/connection.ts";
import type { AnyConnectOptions } from "./options.ts";
import { storeBuffered } from "./produce/buffered-records.ts";
import { type AppendResult, produceAll, type TopicAppend } from "./produce/produce-all.ts";
import { CALL_OPTIONS, Topic } from "./topic.ts";
import { adminPorts, describeTopic, topicPage } from "./topics/administration.ts";
import { WholeTopic } from "./topics/whole-topic.ts";
import { JSON_OPTIONS } from "./typed/codec.ts";
import { registerSchema } from "./typed/register-schema.ts";
import type { RegisteredSchema } from "./typed/registered-codec.ts";
import type { InputOf, OutputOf, StandardJsonSchema } from "./typed/standard-schema.ts";
import type { JsonOptions } from "./typed/stored-form.ts";
import { warnings } from "./warnings.ts";

const TOPIC_OPTIONS: Readonly<Record<keyof TopicOptions, true>> = { partition: true, create: true };

interface AnyTopicOptions extends Omit<TopicOptions, "partition"> {
  readonly partition?: number | typeof ALL_PARTITIONS | undefined;
}

/**
 * A client that `connect` has made with `partition: "all"`. As with `PROGLOG_PARTITION=all`, code that
 * takes it as a `Client` must name a partition for `read` and `batches`.
 */
export interface WholeTopicClient extends Client {
  /** One partition of a topic. */
  topic(name: string, options: TopicOptions & { readonly partition: number }): Topic;
  /** All partitions of a topic. The key of a record chooses its partition, as in Kafka. */
  topic(name: string, options?: Partial<WholeTopicOptions>): WholeTopic;
  /** One partition or all of them, as decided at run time. */
  topic(name: string, options: AnyTopicOptions): Topic | WholeTopic;
}

/** A class has only one base class, so `Client` passes the methods of `Admin` on to one. */
// oxlint-disable-next-line typescript/no-empty-object-type, @typescript-eslint/no-unsafe-declaration-merging -- the static block defines them
export interface Client extends Pick<Admin, keyof Admin> {}

/**
 * A connection to the servers of a log. Its own methods for records are those of the topic `default`,
 * or of the one that `connect` got as `topic`.
 */
// oxlint-disable-next-line typescript/no-unsafe-declaration-merging -- see the interface
export class Client extends Topic implements AsyncDisposable {
  readonly #calls: Calls;
  readonly #admin: Admin;

  static {
    const methods = Object.getOwnPropertyDescriptors(Admin.prototype);
    for (const [name, method] of Object.entries<PropertyDescriptor>(methods)) {
      if (name === "constructor") continue;
      function value(this: Client, ...given: unknown[]): unknown {
        return Reflect.apply(method.value as () => unknown, this.#admin, given);
      }
      Object.defineProperty(this.prototype, name, { ...method, value });
    }
  }

  /** @private Use `connect`. */
  constructor(address: string, options: AnyConnectOptions) {
    const log = ownTopic(options);
    const calls = new Calls(address, options);
    super(calls, { log });
    this.#calls = calls;
    this.#admin = new Admin(adminPorts(calls));
  }

  /** All partitions of a topic. The key of a record chooses its partition, as in Kafka. */
  topic(name: string, options: WholeTopicOptions): WholeTopic;
  /**
   * One partition of a topic, with the methods of the client for its records. Nothing is sent, and there is nothing to
   * close. Throws `INVALID_ARGUMENT` for an invalid name.
   */
  topic(name: string, options?: TopicOptions): Topic;
  /** One partition or all of them, as decided at run time. */
  topic(name: string, options: AnyTopicOptions): Topic | WholeTopic;
  topic(name: string, options: AnyTopicOptions = {}): Topic | WholeTopic {
    warnings.ofOptions("topic()", options, TOPIC_OPTIONS);
    const { partition = this.#calls.defaultPartition, create } = options;
    if (partition === ALL_PARTITIONS) {
      return new WholeTopic(this.#calls, checkTarget({ log: name, partition: 0, create }));
    }
    return new Topic(this.#calls, checkTarget({ log: name, partition, create }));
  }

  /**
   * A topic as `topics` lists it, so not `default`. Settings and offsets are those of one server, which
   * may be behind. Rejects with `UNKNOWN_LOG`.
   */
  describeTopic(name: string, options: CallOptions = {}): Promise<TopicInfo> {
    warnings.ofOptions("describeTopic()", options, CALL_OPTIONS);
    return reading(() => describeTopic(this.#calls, name, options));
  }

  /**
   * Registers a schema of zod, Valibot or ArkType for the values of a topic, and returns a codec for `typed`.
   * Rejects with `INVALID_ARGUMENT` if it is not compatible with the topic's earlier schemas.
   */
  registerSchema<Schema extends StandardJsonSchema>(
    topic: string,
    schema: Schema,
    options: CallOptions & JsonOptions = {},
  ): Promise<RegisteredSchema<InputOf<Schema>, OutputOf<Schema>>> {
    warnings.ofOptions("registerSchema()", options, withFields(CALL_OPTIONS, JSON_OPTIONS));
    return registerSchema(this.#calls, topic, schema, options).catch(throwToCaller);
  }

  /** The removed records on the disk of the server that answers. */
  async reclaimStatus(options: CallOptions = {}): Promise<ReclaimStatus> {
    warnings.ofOptions("reclaimStatus()", options, CALL_OPTIONS);
    const page = await topicPage(this.#calls, { prefix: "", after: "", limit: 1 }, options.signal);
    const { reclaimableBytes, reclaimedBytes, pendingErasures } = page;
    return { reclaimableBytes, reclaimedBytes, pendingErasures };
  }

  /**
   * Appends records to several topics: all of them, or none. Resolves with the offset of the first
   * record of each part, when all are durable. All records together have at most 2 MiB.
   *
   * The client retries only if it is certain that nothing was appended. `default` cannot take part.
   */
  async produceAll(
    appends: readonly TopicAppend[],
    options: CallOptions = {},
  ): Promise<readonly AppendResult[]> {
    warnings.ofAppendOptions("produceAll()", options, CALL_OPTIONS);
    return produceAll(this.#calls, appends, options).catch(throwToCaller);
  }

  /** Lists the servers of the cluster, and which of them is the leader. */
  servers(options: CallOptions = {}): Promise<ServerListings> {
    warnings.ofOptions("servers()", options, CALL_OPTIONS);
    const request = encodeGetServersRequest();
    return reading(() =>
      this.#calls.read("GetServers", request, decodeGetServersResponse, options),
    );
  }

  /**
   * Closes the running consumers like their own `close`, then the producers that have records, and then the
   * connections. If those records are not durable within two seconds, it warns. Calls that are still running fail with `CLOSED`.
   */
  close(): Promise<void> {
    const { consumers } = this.#calls;
    return consumers.areRunning ? consumers.close(() => this.#disconnect()) : this.#disconnect();
  }

  async #disconnect(): Promise<void> {
    const { connection, counts, unnamed, buffering, plain } = this.#calls;
    if (buffering.size > 0) await storeBuffered(buffering);
    connection.endCalls();
    plain.close();
    counts.close();
    const lookup = unnamed.close();
    if (lookup !== undefined) await lookup;
    connection.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
