import {
  decodeGetServersResponse,
  decodeListTopicsResponse,
  encodeGetServersRequest,
  encodeListTopicsRequest,
  type ServerListings,
  type TopicPage,
} from "../api/index.ts";
import { ALL_PARTITIONS, reading, type ReclaimStatus, type TopicInfo } from "../base/index.ts";
import { checkTarget, ownTopic } from "./arguments.ts";
import { Calls } from "./calls.ts";
import type { CallOptions } from "./connection/connection.ts";
import type { ConnectOptions } from "./options.ts";
import { type AppendResult, produceAll, type TopicAppend } from "./produce/produce-all.ts";
import { Topic } from "./topic.ts";
import {
  changeTopic,
  type ChangeTopicOptions,
  createTopic,
  type CreateTopicOptions,
  deleteTopic,
  describeTopic,
} from "./topics/administration.ts";
import { WholeTopic } from "./topics/whole-topic.ts";
import { warnOfUnknown } from "./warnings.ts";

const CALL_OPTIONS: Readonly<Record<keyof CallOptions, true>> = { signal: true };
const TOPIC_OPTIONS: Readonly<Record<keyof TopicOptions, true>> = { partition: true, create: true };
const TOPICS_OPTIONS: Readonly<Record<keyof TopicsOptions, true>> = { prefix: true, signal: true };

export interface TopicOptions {
  /** Default: 0, with a warning if the topic has more. */
  readonly partition?: number | undefined;
  /** Appends create the topic if it does not exist, with one partition. */
  readonly create?: boolean | undefined;
}

export interface WholeTopicOptions extends Omit<TopicOptions, "partition"> {
  readonly partition: typeof ALL_PARTITIONS;
}

interface AnyTopicOptions extends Omit<TopicOptions, "partition"> {
  readonly partition?: number | typeof ALL_PARTITIONS | undefined;
}

export interface TopicsOptions extends CallOptions {
  /** Only topics whose names begin with this. */
  readonly prefix?: string | undefined;
}

/**
 * A connection to the servers of a log. Its own methods for records are those of the topic `default`,
 * or of the one that `connect` got as `topic`.
 */
export class Client extends Topic implements AsyncDisposable {
  readonly #calls: Calls;

  /** @private Use `connect`. */
  constructor(address: string, options: ConnectOptions) {
    const log = ownTopic(options);
    const calls = new Calls(address, options);
    super(calls, { log });
    this.#calls = calls;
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
    warnOfUnknown("topic()", options, TOPIC_OPTIONS);
    const { partition, create } = options;
    if (partition === ALL_PARTITIONS) {
      return new WholeTopic(this.#calls, checkTarget({ log: name, partition: 0, create }));
    }
    return new Topic(this.#calls, checkTarget({ log: name, partition, create }));
  }

  /**
   * Creates a topic. Rejects with `TOPIC_EXISTS`, unless `ifMissing` is set: `created` is then false,
   * and the topic stays as it is. Needs the permission `administer` for the topic.
   */
  createTopic(
    name: string,
    options: CreateTopicOptions = {},
  ): Promise<{ readonly created: boolean }> {
    return reading(() => createTopic(this.#calls, name, options));
  }

  /** Adds partitions or changes settings. With more partitions, keys move and lose their order. */
  changeTopic(name: string, options: ChangeTopicOptions): Promise<void> {
    return reading(() => changeTopic(this.#calls, name, options));
  }

  /** Deletes a topic with its records. Rejects with `UNKNOWN_LOG` if it does not exist. */
  deleteTopic(name: string, options: CallOptions = {}): Promise<void> {
    warnOfUnknown("deleteTopic()", options, CALL_OPTIONS);
    return reading(() => deleteTopic(this.#calls, name, options));
  }

  /**
   * A topic as `topics` lists it, so not `default`. Settings and offsets are those of one server, which
   * may be behind. Rejects with `UNKNOWN_LOG`.
   */
  describeTopic(name: string, options: CallOptions = {}): Promise<TopicInfo> {
    warnOfUnknown("describeTopic()", options, CALL_OPTIONS);
    return reading(() => describeTopic(this.#calls, name, options));
  }

  /** All topics that this client may use, except `default`, in the order of their names. */
  async *topics(options: TopicsOptions = {}): AsyncGenerator<TopicInfo, void, undefined> {
    warnOfUnknown("topics()", options, TOPICS_OPTIONS);
    const { prefix = "" } = options;
    for (let after = ""; ;) {
      const request = encodeListTopicsRequest({ prefix, after, limit: 0 });
      const page = await this.#listTopics(request, options);
      yield* page.topics;
      const last = page.topics.at(-1);
      if (!page.more || last === undefined) return;
      after = last.name;
    }
  }

  /** The removed records on the disk of the server that answers. */
  async reclaimStatus(options: CallOptions = {}): Promise<ReclaimStatus> {
    warnOfUnknown("reclaimStatus()", options, CALL_OPTIONS);
    const request = encodeListTopicsRequest({ prefix: "", after: "", limit: 1 });
    const page = await this.#listTopics(request, options);
    const { reclaimableBytes, reclaimedBytes, pendingErasures } = page;
    return { reclaimableBytes, reclaimedBytes, pendingErasures };
  }

  #listTopics(request: Buffer, options: CallOptions): Promise<TopicPage> {
    return reading(() =>
      this.#calls.read("ListTopics", request, decodeListTopicsResponse, options),
    );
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
    warnOfUnknown("produceAll()", options, CALL_OPTIONS);
    return produceAll(this.#calls, appends, options);
  }

  /** Lists the servers of the cluster, and which of them is the leader. */
  servers(options: CallOptions = {}): Promise<ServerListings> {
    warnOfUnknown("servers()", options, CALL_OPTIONS);
    const request = encodeGetServersRequest();
    return reading(() =>
      this.#calls.read("GetServers", request, decodeGetServersResponse, options),
    );
  }

  /**
   * Closes the running consumers like their own `close`, and then the connections. Calls that are still
   * running fail with `CLOSED`.
   */
  close(): Promise<void> {
    const { consumers } = this.#calls;
    return consumers.areRunning ? consumers.close(() => this.#disconnect()) : this.#disconnect();
  }

  async #disconnect(): Promise<void> {
    const { connection, counts, unnamed } = this.#calls;
    connection.endCalls();
    counts.close();
    const lookup = unnamed.close();
    if (lookup !== undefined) await lookup;
    connection.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}
