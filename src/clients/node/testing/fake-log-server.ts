import {
  Server,
  ServerCredentials,
  type sendUnaryData,
  type ServerDuplexStream,
  type ServerUnaryCall,
  type ServerWritableStream,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from "@grpc/grpc-js";
import * as api from "#api/codecs";
import {
  batchEndOffset,
  decodeBatch,
  encodeBatch,
  offsetOutOfRange,
  ProglogError,
  stampBatch,
  type BatchHeader,
  type RecordInput,
  validateBatch,
} from "#base";
import { inflateBounded } from "#storage/compression";

/** A batch that a producer sent, and what a test may do with it. */
export interface IncomingBatch {
  readonly header: BatchHeader;
  /** Streams are numbered from 1. */
  readonly stream: number;
  /** Appends the batch, unless its stamp says that it is a duplicate. */
  append(): void;
  /** Acknowledges the batch, which must have been appended. */
  respond(): void;
  /** Ends the stream with this error. */
  fail(error: ProglogError): void;
}

const INFLATE = { inflate: inflateBounded };

type Reader = ServerWritableStream<Buffer, Buffer>;

/** A server for the client's tests: a log in memory behind a real socket, with hooks for faults. */
export class FakeLogServer implements AsyncDisposable {
  #server = new Server();
  #port = 0;
  readonly #stamped = new Map<string, api.BatchResponse>();
  #nextSequence = 0;
  readonly #tails = new Set<() => void>();
  /** The number of batches in each message of ProduceBatches. */
  readonly batchMessages: number[] = [];
  readonly batches: Uint8Array[] = [];
  next = 0;
  /** The lowest offset of the log; earlier records are deleted. */
  lowest = 0;
  /** Replaces `next` in responses of `GetOffsets`. A linearizable request never gets less than `next`. */
  nextTold: number | undefined;
  /** The number of calls of each method. */
  readonly calls: Map<string, number> = new Map<string, number>();
  /** The number of open streams. */
  open = 0;
  /** Decides what happens to each batch. Default: it is appended and acknowledged. */
  onBatch: (batch: IncomingBatch) => void = (batch) => {
    batch.append();
    batch.respond();
  };
  /** Called at the start of each single-request call. Throw to fail the call. */
  onCall: (name: string, request: Buffer) => void = () => undefined;
  /** If true, `Produce` calls are accepted but never get a response. */
  holds = false;
  /** The status that health checks return. If undefined, they and all other unary calls except `Produce` hang. */
  health: api.HealthStatus | undefined = "SERVING";
  /** The response of `GetServers`, which may be wrong. Throw to fail the call. */
  onGetServers: () => api.ServerListings = () => ({ clusterId: "c", term: 7, servers: [] });
  /** Called before each message of a read. Throw to fail the stream. */
  onMessage: (batch: Uint8Array) => void = () => undefined;
  /** The topic's epoch, or undefined for the topic `default`. */
  topicEpoch: number | undefined;
  /** Called when a reader has reached the end. Reject to fail the stream. */
  onWait: () => Promise<void> = () => Promise.resolve();

  readonly #credentials: ServerCredentials;

  private constructor(credentials: ServerCredentials) {
    this.#credentials = credentials;
  }

  static async start(
    credentials: ServerCredentials = ServerCredentials.createInsecure(),
  ): Promise<FakeLogServer> {
    const fake = new FakeLogServer(credentials);
    await fake.restart();
    return fake;
  }

  get address(): string {
    return `127.0.0.1:${this.#port}`;
  }

  /** The values of all records, as text. */
  get values(): string[] {
    const records = this.batches.flatMap((batch) => decodeBatch(batch, INFLATE));
    return records.map(({ value }) => Buffer.from(value ?? []).toString());
  }

  /** Appends records as one batch. */
  add(...values: string[]): void {
    const records = values.map((value): RecordInput => ({ value: Buffer.from(value) }));
    this.addBatch(encodeBatch(records, { nowMs: 1000 + this.next }));
  }

  addBatch(batch: Uint8Array): void {
    stampBatch(batch, this.next, 7);
    this.next = batchEndOffset(batch);
    this.batches.push(batch);
    this.#wakeTails();
  }

  /** Closes all connections and stops listening. */
  kill(): void {
    this.#server.forceShutdown();
    this.#wakeTails();
  }

  /** Starts listening. After `kill`, it reuses the same port. */
  async restart(): Promise<void> {
    this.#server = new Server();
    this.#server.addService(api.LOG_METHODS, this.#handlers());
    this.#server.addService({ Check: api.HEALTH_METHODS.Check } as unknown as ServiceDefinition, {
      Check: (_call: unknown, respond: sendUnaryData<api.HealthStatus>) => {
        this.calls.set("Check", (this.calls.get("Check") ?? 0) + 1);
        if (this.health !== undefined) respond(null, this.health);
      },
    });
    this.#port = await new Promise<number>((resolve, reject) => {
      this.#server.bindAsync(this.address, this.#credentials, (error, port) => {
        if (error === null) resolve(port);
        else reject(error);
      });
    });
  }

  [Symbol.asyncDispose](): Promise<void> {
    this.kill();
    return Promise.resolve();
  }

  #handlers(): UntypedServiceImplementation {
    const unary =
      (name: api.LogMethodName, respond: (request: Buffer) => Buffer) =>
      (call: ServerUnaryCall<Buffer, Buffer>, callback: sendUnaryData<Buffer>): void => {
        try {
          this.#count(name, name === "GetServers" ? undefined : call.request);
          if (name === "Produce" ? this.holds : this.health === undefined) return;
          callback(null, respond(call.request));
        } catch (error) {
          callback(api.toServiceError(ProglogError.from(error)));
        }
      };
    return {
      Produce: unary("Produce", (request) => this.#produce(request)),
      Consume: unary("Consume", (request) => this.#consume(request)),
      CreateProducer: unary("CreateProducer", () => {
        return api.encodeCreateProducerResponse({ id: 2 ** 40, epoch: 3 });
      }),
      GetOffsets: unary("GetOffsets", (request) => this.#offsets(request)),
      GetServers: unary("GetServers", () => api.encodeGetServersResponse(this.onGetServers())),
      ProduceBatches: (call: ServerDuplexStream<Buffer, Buffer>) => this.#produceBatches(call),
      ConsumeBatches: (call: Reader) => {
        this.open += 1;
        void this.#consumeBatches(call).finally(() => {
          this.open -= 1;
        });
      },
    };
  }

  #produce(request: Buffer): Buffer {
    const { record, expectedOffset } = api.decodeProduceRequest(request);
    if (expectedOffset !== undefined && expectedOffset !== this.next) {
      throw new ProglogError("OFFSET_MISMATCH", "another offset is next", { notAppended: true });
    }
    const baseOffset = this.next;
    this.addBatch(encodeBatch([record], { nowMs: 1000 + this.next }));
    const timestampMs = record.timestampMs || 1000 + baseOffset;
    const response = { baseOffset, recordCount: 1, term: 7, timestampMs, duplicate: false };
    return api.encodeProduceResponse(response);
  }

  #consume(request: Buffer): Buffer {
    const { offset } = api.decodeConsumeRequest(request);
    const records = this.batches.flatMap((batch) => decodeBatch(batch, INFLATE));
    const record = records[Number(offset)];
    if (record === undefined) throw this.#outOfRange(offset);
    return api.encodeConsumeResponse({ ...record, term: 7 });
  }

  #offsets(request: Buffer): Buffer {
    const { timestampMs, linearizable } = api.decodeGetOffsetsRequest(request);
    const records = this.batches.flatMap((batch) => decodeBatch(batch, INFLATE));
    const next = Math.max(this.nextTold ?? this.next, linearizable ? this.next : 0);
    const first = records
      .slice(0, next)
      .find((record) => record.timestampMs >= (timestampMs ?? Infinity));
    return api.encodeGetOffsetsResponse({
      lowest: this.lowest,
      next,
      atTimestamp: first?.offset,
    });
  }

  #produceBatches(call: ServerDuplexStream<Buffer, Buffer>): void {
    const stream = this.#count("ProduceBatches");
    this.open += 1;
    call.on("data", (message: Buffer) => {
      const requests = api.splitProduceBatchRequest(message) ?? [message];
      this.batchMessages.push(requests.length);
      for (const request of requests) {
        const bytes = Uint8Array.from(api.decodeProduceBatchRequest(request).batch);
        this.onBatch(this.#incoming(bytes, stream, call));
      }
    });
    call.on("error", () => undefined);
    call.on("end", () => call.end());
    call.on("close", () => {
      this.open -= 1;
    });
  }

  #incoming(
    bytes: Uint8Array,
    stream: number,
    call: ServerDuplexStream<Buffer, Buffer>,
  ): IncomingBatch {
    const header = validateBatch(bytes);
    const { producerId, baseSequence, recordCount } = header;
    const stamp = producerId < 0 ? undefined : `${producerId}/${baseSequence}`;
    let appended: api.BatchResponse | undefined;
    return {
      header,
      stream,
      append: () => {
        const before = stamp === undefined ? undefined : this.#stamped.get(stamp);
        appended = before && { ...before, duplicate: true };
        if (appended !== undefined) return;
        appended = { baseOffset: this.next, recordCount, term: 7, duplicate: false };
        if (stamp !== undefined) {
          if (baseSequence !== this.#nextSequence) throw new Error(`a gap before ${stamp}`);
          this.#nextSequence += recordCount;
          this.#stamped.set(stamp, appended);
        }
        this.addBatch(bytes);
      },
      respond: () => {
        if (appended === undefined) throw new Error("acknowledged before it was appended");
        call.write(api.encodeProduceBatchResponse(appended));
      },
      fail: (error) => call.emit("error", api.toServiceError(error)),
    };
  }

  async #consumeBatches(call: Reader): Promise<void> {
    try {
      this.#count("ConsumeBatches", call.request);
      const { offset, maxRecords } = api.decodeConsumeRequest(call.request);
      const end = maxRecords === 0 ? Infinity : Number(offset) + maxRecords;
      let next = Number(offset);
      if (next > this.next || next < this.lowest) throw this.#outOfRange(offset);
      while (next < end && !call.cancelled) {
        const batch = this.batches.find((candidate) => batchEndOffset(candidate) > next);
        if (batch === undefined) {
          await Promise.all([this.onWait(), this.#tail(call)]);
          continue;
        }
        this.onMessage(batch);
        if (next < this.lowest) throw this.#outOfRange(next);
        next = batchEndOffset(batch);
        call.write(api.encodeConsumeBatchResponse([batch], this.next, this.topicEpoch));
      }
      call.end();
    } catch (error) {
      call.emit("error", api.toServiceError(ProglogError.from(error)));
    }
  }

  /** Resolves when there are new records, or when the reader is gone. */
  #tail(call: Reader): Promise<void> {
    return new Promise((resolve) => {
      this.#tails.add(() => {
        call.off("cancelled", resolve);
        resolve();
      });
      call.once("cancelled", resolve);
    });
  }

  #wakeTails(): void {
    for (const wake of this.#tails) wake();
    this.#tails.clear();
  }

  #outOfRange(offset: number | bigint): ProglogError {
    return offsetOutOfRange(offset, { lowestOffset: this.lowest, highWatermark: this.next });
  }

  /** Counts a call; returns the number so far. */
  #count(name: api.LogMethodName, request?: Buffer): number {
    const count = (this.calls.get(name) ?? 0) + 1;
    this.calls.set(name, count);
    if (request !== undefined) this.onCall(name, request);
    return count;
  }
}
