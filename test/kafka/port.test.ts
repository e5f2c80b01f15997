/** The port for Kafka's clients with requests that no client should send, over raw connections. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect } from "node:net";
import type { Socket } from "node:net";
import { test } from "node:test";
import { encodeBatch } from "../../src/base/index.ts";
import { ClusterClient } from "../../src/clients/node/index.ts";
import {
  API_VERSIONS,
  APIS,
  decodeResponseHeader,
  encodeRequestHeader,
  FETCH,
  METADATA,
  PRODUCE,
} from "../../src/protocols/kafka/messages/index.ts";
import type { Api, ApiTable } from "../../src/protocols/kafka/api.ts";
import type { Decoded } from "../../src/protocols/kafka/fields.ts";
import { Frames } from "../../src/protocols/kafka/frames.ts";
import { takeFrames } from "../../src/protocols/kafka/testing/take-frames.ts";
import { WireReader, WireWriter } from "../../src/protocols/kafka/wire.ts";
import { startWithLongFetches } from "../../src/clients/test-server/testing/long-fetches.ts";
import type { TestServer } from "../../src/clients/test-server/index.ts";
import { duringWait, WAITING } from "./raw-consumer.ts";

interface Answer {
  readonly id: number;
}

/** A connection that sends requests and reads the answers. */
class RawClient implements Disposable {
  readonly socket: Socket;
  readonly closed: Promise<unknown>;
  readonly #frames: AsyncIterator<Buffer>;
  #correlationId = 0;

  private constructor(socket: Socket) {
    this.socket = socket;
    this.closed = once(socket, "close");
    this.#frames = framesOf(socket);
  }

  static async open({ kafka }: TestServer): Promise<RawClient> {
    const [host = "", port] = kafka.split(":");
    const socket = connect({ host, port: Number(port) });
    socket.on("error", () => undefined);
    await once(socket, "connect");
    return new RawClient(socket);
  }

  send<T extends ApiTable>(api: Api<T>, version: number, request: object): number {
    this.#correlationId += 1;
    this.socket.write(frameOf(api, version, request, this.#correlationId));
    return this.#correlationId;
  }

  async answer<T extends ApiTable>(
    api: Api<T>,
    version: number,
  ): Promise<Decoded<T["response"]> & Answer> {
    const { value } = (await this.#frames.next()) as { readonly value: Buffer };
    const reader = new WireReader(value);
    const id = decodeResponseHeader(reader, { apiKey: api.key, apiVersion: version });
    return { id, ...api.decodeResponse(reader, version) };
  }

  ask<T extends ApiTable>(
    api: Api<T>,
    version: number,
    request: object,
  ): Promise<Decoded<T["response"]> & Answer> {
    this.send(api, version, request);
    return this.answer(api, version);
  }

  [Symbol.dispose](): void {
    this.socket.destroy();
  }
}

async function* framesOf(socket: Socket): AsyncGenerator<Buffer> {
  const frames = new Frames();
  for await (const chunk of socket as AsyncIterable<Buffer>) yield* takeFrames(frames, chunk);
}

function frameOf<T extends ApiTable>(
  api: Api<T>,
  version: number,
  request: object,
  correlationId = 1,
): Buffer {
  const writer = new WireWriter();
  const header = { apiKey: api.key, apiVersion: version, correlationId, clientId: "t" };
  encodeRequestHeader(writer, header);
  api.encodeRequest(writer, request as never, version);
  const length = Buffer.alloc(4);
  length.writeInt32BE(writer.length);
  return Buffer.concat([length, ...writer.finish()]);
}

const batchOf = (...values: string[]): Uint8Array =>
  encodeBatch(
    values.map((value) => ({ value: Buffer.from(value) })),
    { nowMs: 1 },
  );

const produceTo = (name: string, records: Uint8Array | null, more = {}): object => ({
  acks: -1,
  timeoutMs: 5_000,
  topicData: [{ name, partitionData: [{ index: 0, records }] }],
  ...more,
});

const fetchFrom = (fetchOffset: number, more = {}, topic = "default"): object => ({
  maxWaitMs: 0,
  minBytes: 1,
  topics: [{ topic, partitions: [{ partition: 0, fetchOffset, partitionMaxBytes: 1_000_000 }] }],
  ...more,
});

function appended({ responses: [topic] }: Decoded<typeof PRODUCE.table.response>) {
  return topic?.partitionResponses[0] ?? assert.fail("an answer has a partition");
}

function fetched({ responses: [topic] }: Decoded<typeof FETCH.table.response>) {
  return topic?.partitions[0] ?? assert.fail("an answer has a partition");
}

test("a version of ApiVersions that is too new gets the list in version 0", async () => {
  await using server = await startWithLongFetches();
  using client = await RawClient.open(server);
  const frame = frameOf(API_VERSIONS, 3, { clientSoftwareName: "", clientSoftwareVersion: "" });
  frame.writeInt16BE(9, 6);
  client.socket.write(frame);
  const { errorCode, apiKeys } = await client.answer(API_VERSIONS, 0);
  assert.equal(errorCode, 35);
  assert.deepEqual(
    apiKeys.map(({ apiKey }) => apiKey).toSorted((a, b) => a - b),
    APIS.map(({ key }) => key),
  );
});

test("requests that cannot be understood close their connection, and no other", async () => {
  await using server = await startWithLongFetches();
  using good = await RawClient.open(server);
  const metadata = frameOf(METADATA, 9, { topics: null });
  const unknownApi = Buffer.from(metadata);
  unknownApi.writeInt16BE(999, 4);
  const unknownVersion = Buffer.from(metadata);
  unknownVersion.writeInt16BE(99, 6);
  const tooLarge = Buffer.from([0x7f, 0xff, 0xff, 0xff, 0, 3, 0, 9]);
  const cut = Buffer.from(metadata.subarray(0, metadata.length - 2));
  cut.writeInt32BE(cut.length - 4);
  const text = Buffer.from("GET / HTTP/1.1\r\n\r\n");
  for (const bytes of [unknownApi, unknownVersion, tooLarge, cut, text]) {
    using bad = await RawClient.open(server);
    bad.socket.write(bytes);
    await bad.closed;
  }
  assert.equal((await good.ask(METADATA, 9, { topics: null })).brokers.length, 1);
});

test("batches are checked as Kafka checks them", async () => {
  await using server = await startWithLongFetches();
  using client = await RawClient.open(server);
  const batch = batchOf("a", "b");
  const changed = (at: number, value: number): Buffer => {
    const copy = Buffer.from(batch);
    copy[at] = value;
    return copy;
  };
  const codeOf = async (records: Uint8Array | null, more = {}, version = 9): Promise<number> =>
    appended(await client.ask(PRODUCE, version, produceTo("default", records, more))).errorCode;
  assert.equal(await codeOf(changed(batch.length - 1, 99)), 2, "a wrong checksum");
  assert.equal(await codeOf(changed(16, 1)), 87, "an older format");
  assert.equal(await codeOf(changed(7, 1)), 87, "another base offset");
  assert.equal(await codeOf(changed(22, 0x10)), 53, "a transaction");
  assert.equal(await codeOf(Buffer.concat([batch, batch])), 87, "two batches");
  assert.equal(await codeOf(null), 87, "no batch");
  assert.equal(await codeOf(Buffer.alloc(3_000_000)), 87, "zeros");
  assert.equal(await codeOf(batch.slice(), { acks: 2 }), 21, "an unknown value of acks");
  assert.equal(await codeOf(batch.slice(), {}, 2), 35, "an earlier version");
  const unknown = await client.ask(PRODUCE, 9, produceTo("unknown", batch.slice()));
  assert.equal(appended(unknown).errorCode, 3);
  assert.equal(await codeOf(batch.slice()), 0);
  assert.equal(server.agent.commitLog.highWatermark, 2);
});

test("without acks, a batch gets no answer, and an error ends the connection", async () => {
  await using server = await startWithLongFetches();
  using client = await RawClient.open(server);
  client.send(PRODUCE, 9, produceTo("default", batchOf("a"), { acks: 0 }));
  const id = client.send(METADATA, 9, { topics: [] });
  assert.equal((await client.answer(METADATA, 9)).id, id);
  assert.equal(server.agent.commitLog.highWatermark, 1);
  client.send(PRODUCE, 9, produceTo("default", null, { acks: 0 }));
  await client.closed;
});

test("answers have the order of the requests", async () => {
  await using server = await startWithLongFetches();
  using client = await RawClient.open(server);
  const ids: number[] = [];
  for (let n = 0; n < 200; n++) {
    ids.push(client.send(PRODUCE, 9, produceTo("default", batchOf(`${n}`))));
  }
  const last = client.send(FETCH, 12, fetchFrom(0));
  for (const [at, id] of ids.entries()) {
    const answer = await client.answer(PRODUCE, 9);
    assert.deepEqual([answer.id, appended(answer).baseOffset], [id, at]);
  }
  const answer = await client.answer(FETCH, 12);
  assert.deepEqual([answer.id, fetched(answer).highWatermark], [last, 200]);
});

test("a fetch waits for records, for its time, or for an error", async () => {
  await using server = await startWithLongFetches();
  using client = await RawClient.open(server);
  client.send(FETCH, 12, fetchFrom(0, { maxWaitMs: 60_000 }));
  await server.client().produce({ value: "a" });
  assert.ok((fetched(await client.answer(FETCH, 12)).records?.length ?? 0) > 0);
  const empty = fetched(await client.ask(FETCH, 12, fetchFrom(1, { maxWaitMs: 1 })));
  assert.deepEqual([empty.errorCode, empty.records?.length, empty.highWatermark], [0, 0, 1]);
  const codeOf = async (request: object): Promise<number> =>
    fetched(await client.ask(FETCH, 12, request)).errorCode;
  assert.equal(await codeOf(fetchFrom(2, { maxWaitMs: 60_000 })), 1);
  assert.equal(await codeOf(fetchFrom(0, { maxWaitMs: 60_000 }, "unknown")), 3);
});

test("a server that closes answers a waiting fetch", async () => {
  const server = await startWithLongFetches();
  using client = await RawClient.open(server);
  const id = client.send(FETCH, 12, fetchFrom(0, { maxWaitMs: 60_000 }));
  // The server reads this connection before it can answer on one that opens later.
  using later = await RawClient.open(server);
  await later.ask(METADATA, 9, { topics: null });
  const [answer] = await Promise.all([client.answer(FETCH, 12), server.close()]);
  assert.equal(answer.id, id);
  assert.deepEqual([fetched(answer).errorCode, fetched(answer).records?.length], [0, 0]);
  await client.closed;
});

test("the consumer of a deleted topic gets an error, and keeps its connection", async (t) => {
  await using server = await startWithLongFetches();
  await using cluster = new ClusterClient(server.address);
  using client = await RawClient.open(server);
  await cluster.ask("CreateTopic", { name: "orders", partitions: 1, settings: {} });
  await server.client().topic("orders").produce({ value: "a" });
  const response = await duringWait(
    t,
    () => client.ask(FETCH, 12, fetchFrom(1, WAITING, "orders")),
    () => cluster.ask("DeleteTopic", { name: "orders" }),
  );
  assert.equal(fetched(response).errorCode, 3);
  assert.equal((await client.ask(METADATA, 9, { topics: null })).brokers.length, 1);
});

test("clients cannot write to the topic of consumer groups", async () => {
  await using server = await startWithLongFetches();
  using client = await RawClient.open(server);
  const answer = await client.ask(PRODUCE, 9, produceTo("__proglog_groups", batchOf("a")));
  assert.equal(appended(answer).errorCode, 17);
});
