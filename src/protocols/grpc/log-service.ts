import type {
  handleBidiStreamingCall,
  handleServerStreamingCall,
  handleUnaryCall,
  ServerDuplexStream,
  ServerWritableStream,
  UntypedHandleCall,
} from "@grpc/grpc-js";
import {
  decodeCreateProducerRequest,
  decodeGetOffsetsRequest,
  decodeGetServersRequest,
  decodeListTopicsRequest,
  decodeProduceAllRequest,
  decodeSearchRequest,
  encodeCreateProducerResponse,
  encodeGetOffsetsResponse,
  encodeGetServersResponse,
  encodeListTopicsResponse,
  encodeProduceAllResponse,
  encodeSearchResponse,
} from "#protocols/api";
import type { LogMethodName } from "#protocols/api";
import {
  invalid,
  partitionEnds,
  type ProglogError,
  readBatchHeader,
  topicEpochOf,
  withFields,
} from "#base";
import type { Observer, ServersInfo, TargetedBatch } from "#base";
import {
  BATCHES,
  consume,
  listTopics,
  offsetsOf,
  offsetsSince,
  searchRecords,
  tailsOf,
  targetOf,
} from "#server/service";
import type { TailFormat, Tails, WorkCalls } from "#server/service";
import {
  CallOrigin,
  counted,
  lazySignalOf,
  statusWith,
  unary,
  unaryCounted,
  unaryInSteps,
} from "./calls.ts";
import type { StatusOf, SubjectAt, UnaryCall } from "./calls.ts";
import { CONSUME_RESPONSES, consumeStream } from "./consume-stream.ts";
import * as limits from "./limits.ts";
import { inRoomOf, openCallOf } from "./open-call.ts";
import { InFlightBytes } from "./produce-call.ts";
import { ProduceGroups } from "./produce-groups.ts";
import { ProduceStream } from "./produce-stream.ts";
import { batchAppends, recordAppends } from "./produce.ts";
import type { AppendMethod } from "./produce.ts";
import { spanOf } from "./watched-call.ts";
import { answerWork, WorkStream } from "./work.ts";

type Unary = handleUnaryCall<Buffer, Buffer>;
type ServerStream = handleServerStreamingCall<Buffer, Buffer>;
type Bidirectional = handleBidiStreamingCall<Buffer, Buffer>;

/** A handler of the right kind for each of `LOG_METHODS`. */
export interface LogHandlers extends Record<LogMethodName, UntypedHandleCall> {
  Produce: Unary;
  ProduceStream: Bidirectional;
  ProduceBatches: Bidirectional;
  ProduceGroups: Bidirectional;
  ProduceAll: Unary;
  ListTopics: Unary;
  Consume: Unary;
  ConsumeStream: ServerStream;
  ConsumeBatches: ServerStream;
  CreateProducer: Unary;
  GetOffsets: Unary;
  GetServers: Unary;
  Work: Unary;
  WorkStream: Bidirectional;
  Search: Unary;
}

export interface LogServiceOptions {
  readonly observer: Observer;
  readonly subjectAt: SubjectAt;
  /** The name of this server in the log's list of servers. */
  readonly name: string;
  readonly work: WorkCalls;
  /** The servers, with the addresses that this client can reach. */
  readonly serversAt: (call: UnaryCall) => ServersInfo;
}

/** The methods of `log.v1.Log` over the topics of one cluster. */
export class LogService {
  readonly #tails: Tails;
  readonly #statusOf: StatusOf;
  readonly #subjectAt: SubjectAt;
  readonly #name: string;
  readonly #work: WorkCalls;
  readonly #serversAt: LogServiceOptions["serversAt"];
  readonly #inFlight = new InFlightBytes();
  readonly #requestStreams = new Set<ProduceStream | ProduceGroups | WorkStream>();
  #stopped: ProglogError | undefined;

  constructor(tails: Tails, options: LogServiceOptions) {
    this.#tails = tails;
    this.#subjectAt = options.subjectAt;
    this.#name = options.name;
    this.#work = options.work;
    this.#statusOf = statusWith(options.observer);
    this.#serversAt = options.serversAt;
  }

  /** The implementation of `LOG_METHODS` for `server.addService`. */
  handlers(): LogHandlers {
    const { topics } = this.#tails;
    const records = recordAppends(topics);
    const batches = batchAppends(topics);
    const statusOf = this.#statusOf;
    return {
      Produce: unaryInSteps(
        statusOf,
        (request, call) => {
          this.#checkOpen();
          return records.propose(request, {
            span: spanOf(call),
            origin: new CallOrigin(call, this.#subjectAt),
            access: openCallOf(call)?.access,
          });
        },
        (answer) => records.encode(answer),
      ),
      ProduceStream: (call) => this.#produceStream(call, records),
      ProduceBatches: (call) => this.#produceStream(call, batches),
      ProduceGroups: (call) => this.#produceGroups(call),
      Consume: unaryCounted(statusOf, (request, call) => {
        this.#checkOpen();
        const signal = lazySignalOf(call);
        const turn = (make: () => Promise<Buffer | undefined>): Promise<Buffer | undefined> =>
          inRoomOf(call, signal, async () => {
            const answer = await make();
            return answer && counted(call, answer);
          });
        const access = openCallOf(call)?.access;
        const reader = { subject: this.#subjectAt(call), span: spanOf(call), turn };
        return consume(this.#tails, request, signal, reader, access);
      }),
      ConsumeStream: (call) => this.#consumeStream(call, CONSUME_RESPONSES),
      ConsumeBatches: (call) => this.#consumeStream(call, BATCHES),
      ProduceAll: unary(statusOf, (request, call) => this.#produceAll(request, call)),
      ListTopics: unary(statusOf, async (request, call) => {
        this.#checkOpen();
        const { topics } = this.#tails;
        const asked = decodeListTopicsRequest(request);
        return encodeListTopicsResponse(await listTopics(topics, asked, openCallOf(call)?.access));
      }),
      CreateProducer: unary(statusOf, (request, call) => this.#createProducer(request, call)),
      GetOffsets: unary(statusOf, (request, call) => this.#getOffsets(request, call)),
      GetServers: unary(statusOf, (request, call) => this.#getServers(request, call)),
      Search: unaryCounted(statusOf, (request, call) => this.#search(request, call)),
      Work: unaryCounted(statusOf, (request, call) => answerWork(this.#work, request, call)),
      WorkStream: (call) => this.#workStream(call),
    };
  }

  /**
   * Ends each stream of requests once those that have begun are answered, and rejects new calls.
   * `GetServers` is still answered, so that clients find the other servers.
   */
  stop(error: ProglogError): void {
    this.#stopped = error;
    this.#work.stop(error);
    for (const stream of this.#requestStreams) stream.stop(error);
  }

  #checkOpen(): void {
    if (this.#stopped !== undefined) throw this.#stopped;
  }

  #consumeStream(call: ServerWritableStream<Buffer, Buffer>, format: TailFormat): void {
    consumeStream(this.#tails, call, { format, statusOf: this.#statusOf });
  }

  #produceStream(call: ServerDuplexStream<Buffer, Buffer>, appends: AppendMethod): void {
    const stream = new ProduceStream(call, {
      appends,
      inFlight: this.#inFlight,
      statusOf: this.#statusOf,
      subjectAt: this.#subjectAt,
      onClose: (closed) => this.#requestStreams.delete(closed),
    });
    this.#requestStreams.add(stream);
    if (this.#stopped !== undefined) stream.stop(this.#stopped);
  }

  #produceGroups(call: ServerDuplexStream<Buffer, Buffer>): void {
    const stream = new ProduceGroups(call, {
      topics: this.#tails.topics,
      inFlight: this.#inFlight,
      statusOf: this.#statusOf,
      subjectAt: this.#subjectAt,
      onClose: (closed) => this.#requestStreams.delete(closed),
    });
    this.#requestStreams.add(stream);
    if (this.#stopped !== undefined) stream.stop(this.#stopped);
  }

  #workStream(call: ServerDuplexStream<Buffer, Buffer>): void {
    const stream = new WorkStream(call, {
      work: this.#work,
      statusOf: this.#statusOf,
      onClose: (closed) => this.#requestStreams.delete(closed),
    });
    this.#requestStreams.add(stream);
    if (this.#stopped !== undefined) stream.stop(this.#stopped);
  }

  async #produceAll(bytes: Buffer, call: UnaryCall): Promise<Buffer> {
    const { topics } = this.#tails;
    this.#checkOpen();
    const access = openCallOf(call)?.access;
    const batches = decodeProduceAllRequest(bytes).map((request) => {
      const { batch, expectedOffset } = request;
      return { to: targetOf(request, access, topics), batch, expectedOffset };
    });
    const origin = new CallOrigin(call, this.#subjectAt);
    const signal = lazySignalOf(call)();
    const appended = await topics.appendAll(batches, { signal, span: spanOf(call), origin });
    const { term } = topics.servers();
    const answers = appended.map(({ baseOffset, topicEpoch }, at) => {
      const { recordCount } = readBatchHeader((batches[at] as TargetedBatch).batch);
      return { baseOffset, recordCount, term, duplicate: false, topicEpoch };
    });
    return encodeProduceAllResponse(answers);
  }

  /** The producer can write to all topics. */
  async #createProducer(bytes: Buffer, call: UnaryCall): Promise<Buffer> {
    const { topics } = this.#tails;
    const signal = lazySignalOf(call);
    const origin = new CallOrigin(call, this.#subjectAt);
    this.#checkOpen();
    const request = decodeCreateProducerRequest(bytes);
    targetOf(request, openCallOf(call)?.access, topics);
    if (Buffer.byteLength(request.name) > limits.producerNameBytesMax) {
      throw invalid(
        `the producer's name is too long: at most ${limits.producerNameBytesMax} bytes are allowed`,
      );
    }
    const identity = await topics.createProducer(request.name, signal(), origin);
    return encodeCreateProducerResponse(identity);
  }

  #search(bytes: Buffer, call: UnaryCall): Promise<Buffer> {
    const signal = lazySignalOf(call);
    const holding = openCallOf(call);
    this.#checkOpen();
    const request = decodeSearchRequest(bytes);
    holding?.access?.check(request.log);
    const caller = { subject: this.#subjectAt(call), signal: signal(), holding };
    return inRoomOf(call, signal, async () =>
      counted(call, encodeSearchResponse(await searchRecords(this.#tails, request, caller))),
    );
  }

  async #getOffsets(bytes: Buffer, call: UnaryCall): Promise<Buffer> {
    const signal = lazySignalOf(call);
    this.#checkOpen();
    const request = decodeGetOffsetsRequest(bytes);
    const { log } = await tailsOf(this.#tails, request, openCallOf(call)?.access, signal);
    const { timestampMs, linearizable } = request;
    const topicEpoch = topicEpochOf(log.topicId);
    const offsets =
      timestampMs === undefined ? offsetsOf(log) : await offsetsSince(log, timestampMs, signal());
    const { visibleEnd } = partitionEnds(log);
    const more = { topicEpoch, visibleEnd, lastErasure: log.lastErasure };
    return encodeGetOffsetsResponse(withFields(offsets, more), linearizable);
  }

  /**
   * A server that is shutting down never lists itself as the leader, even if there is no other
   * leader yet.
   */
  #getServers(bytes: Buffer, call: UnaryCall): Buffer {
    decodeGetServersRequest(bytes);
    const listed = this.#serversAt(call);
    if (this.#stopped === undefined) return encodeGetServersResponse(listed);
    const servers = listed.servers.map((server) =>
      server.id === this.#name ? withFields(server, { isLeader: false }) : server,
    );
    return encodeGetServersResponse(withFields(listed, { servers }));
  }
}
