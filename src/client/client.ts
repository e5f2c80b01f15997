import {
  decodeGetServersResponse,
  decodeListTopicsResponse,
  decodeProduceAllResponse,
  encodeGetServersRequest,
  encodeListTopicsRequest,
  encodeProduceAllRequest,
  type ServerListings,
  type TopicPage,
} from "../api/index.ts";
import {
  BatchBuilder,
  DEFAULT_TOPIC,
  ProglogError,
  reading,
  type ReclaimStatus,
  type RecordInput,
  type TopicInfo,
} from "../base/index.ts";
import { checkOffset, checkTarget, inBytes } from "./arguments.ts";
import type { CallOptions } from "./connection/connection.ts";
import { notSent } from "./not-sent.ts";
import type { ConnectOptions } from "./options.ts";
import { Calls, isNotAppended, Topic } from "./topic.ts";
import { warnOfUnknown } from "./warnings.ts";

const CALL_OPTIONS: Readonly<Record<keyof CallOptions, true>> = { signal: true };
const TOPIC_OPTIONS: Readonly<Record<keyof TopicOptions, true>> = { partition: true, create: true };
const TOPICS_OPTIONS: Readonly<Record<keyof TopicsOptions, true>> = { prefix: true, signal: true };

export interface TopicOptions {
  /** Default: 0. */
  readonly partition?: number | undefined;
  /** Appends create the topic if it does not exist, with one partition. */
  readonly create?: boolean | undefined;
}

export interface TopicsOptions extends CallOptions {
  /** Only topics whose names begin with this. */
  readonly prefix?: string | undefined;
}

/** Records for one partition, in an append to several. */
export interface TopicAppend {
  readonly topic: string;
  /** Default: 0. */
  readonly partition?: number | undefined;
  readonly records: readonly RecordInput<string | Uint8Array>[];
  /** The first record must get this offset; otherwise nothing is appended anywhere. */
  readonly expectedOffset?: number | undefined;
  /** Create the topic if it does not exist, with one partition. */
  readonly create?: boolean | undefined;
}

/**
 * A connection to the servers of a log. Its own methods for records are those of the topic `default`,
 * or of the one that `connect` got as `log`.
 */
export class Client extends Topic implements AsyncDisposable {
  readonly #calls: Calls;

  /** @private Use `connect`. */
  constructor(address: string, options: ConnectOptions) {
    const calls = new Calls(address, options);
    super(calls, { log: options.log ?? "" });
    this.#calls = calls;
  }

  /**
   * A topic, with the methods of the client for its records. Nothing is sent, and there is nothing to
   * close. Throws `INVALID_ARGUMENT` for an invalid name.
   */
  topic(name: string, options: TopicOptions = {}): Topic {
    warnOfUnknown("topic()", options, TOPIC_OPTIONS);
    const { partition, create } = options;
    return new Topic(this.#calls, checkTarget({ log: name, partition, create }));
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
  ): Promise<readonly { readonly offset: number }[]> {
    warnOfUnknown("produceAll()", options, CALL_OPTIONS);
    const request = encodeProduceAllRequest(appends.map(batchOf));
    const { signal } = options;
    const { connection, appends: turns } = this.#calls;
    const answers = await this.#calls.attempts(
      { signal, isRepeatable: isNotAppended, turns },
      (timeoutMs) =>
        connection.unary("ProduceAll", request, decodeProduceAllResponse, { signal, timeoutMs }),
    );
    return answers.map((answer, at) => {
      const { topic, partition } = appends[at] as TopicAppend;
      this.#calls.acknowledged({ log: topic, partition }, answer);
      return { offset: answer.baseOffset };
    });
  }

  /** Lists the servers of the cluster, and which of them is the leader. */
  servers(options: CallOptions = {}): Promise<ServerListings> {
    warnOfUnknown("servers()", options, CALL_OPTIONS);
    const request = encodeGetServersRequest();
    return reading(() =>
      this.#calls.read("GetServers", request, decodeGetServersResponse, options),
    );
  }

  /** Closes the connections. Calls that are still running fail with `CLOSED`. */
  close(): Promise<void> {
    this.#calls.connection.close();
    return Promise.resolve();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

function batchOf({ topic, partition, create, records, expectedOffset }: TopicAppend) {
  try {
    const target = checkTarget({ log: topic, partition, create });
    if (topic === DEFAULT_TOPIC) {
      throw invalid(`the topic "${DEFAULT_TOPIC}" cannot be part of an append to several topics`);
    }
    if (expectedOffset !== undefined) checkOffset(expectedOffset, "expectedOffset");
    if (records.length === 0) throw invalid(`there are no records for the topic "${topic}"`);
    const builder = new BatchBuilder();
    const nowMs = Date.now();
    for (const record of records) {
      if (builder.add(inBytes(record), nowMs)) continue;
      throw new ProglogError("BATCH_TOO_LARGE", "the records do not fit into one append");
    }
    return { ...target, batch: builder.finish(), expectedOffset };
  } catch (error) {
    throw notSent(error);
  }
}

function invalid(message: string): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", message);
}
