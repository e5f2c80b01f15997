/** A record is the same, however it is appended and read. */
import assert from "node:assert/strict";
import { test } from "node:test";

import { decodeBatch, encodeBatch } from "../../src/base/index.ts";
import { connect } from "../../src/clients/browser/index.ts";
import { bytes, type LogRecord, type RecordInput } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

const FIELDS = [null, new Uint8Array(), Buffer.from("text"), Buffer.of(0xff, 0)];
/** Also records without key and headers, because each field is encoded independently. */
const RECORDS: readonly RecordInput[] = FIELDS.flatMap((value) =>
  FIELDS.map((key, at) => ({
    value,
    key,
    timestampMs: 1_000 + at,
    headers: at % 2 === 0 ? [] : FIELDS.map((field) => ({ key: "h", value: field })),
  })),
);

const plain = (field: Uint8Array | null | undefined): string =>
  field ? `<${Buffer.from(field).toString("hex")}>` : "null";

/** Converts a record to a comparable string. */
function shown({ key, value, headers, timestampMs }: RecordInput): string {
  const pairs = (headers ?? []).map((header) => `${header.key}=${plain(header.value)}`);
  return [plain(key), plain(value), ...pairs, timestampMs].join(" ");
}

async function first<T>(all: AsyncIterable<T>): Promise<T | undefined> {
  for await (const one of all) return one;
  return undefined;
}

type Append = (record: RecordInput) => Promise<number>;
type Read = (offset: number) => Promise<Omit<LogRecord, "term"> | undefined>;

/** All ways to append one record. */
function writersOf(server: TestServer): Readonly<Record<string, Append>> {
  const client = server.client();
  const producer = client.producer();
  const typed = client.typed(bytes);
  const typedProducer = typed.producer();
  const page = connect(server.httpUrl);
  return {
    "client.produce": async (record) => (await client.produce(record)).offset,
    "producer.send": async (record) => (await (await producer.send(record)).ack).offset,
    "typed.produce": async ({ value, ...meta }) =>
      (await typed.produce(value as Uint8Array, meta)).offset,
    "typed producer.send": async ({ value, ...meta }) =>
      (await (await typedProducer.send(value as Uint8Array, meta)).ack).offset,
    "POST /v1/records": async (record) => (await page.produce(record)).offset,
    "POST /v1/records, several": async (record) => (await page.produceAll([record]))[0] ?? NaN,
    "a batch": async (record) => {
      const batch = encodeBatch([record], { nowMs: 0 });
      return (await server.agent.commitLog.appendBatch(batch, {})).baseOffset;
    },
  };
}

/** All ways to read one record. */
function readersOf(server: TestServer): Readonly<Record<string, Read>> {
  const client = server.client();
  const page = connect(server.httpUrl);
  return {
    "client.read": (offset) => client.read(offset),
    "client.records": (from) => first(client.records({ from, limit: 1 })),
    "client.batches": async (from) => {
      const batches = (await first(client.batches({ from, limit: 1 }))) ?? [];
      return batches.flatMap((batch) => decodeBatch(batch)).find(({ offset }) => offset === from);
    },
    "typed.read": async (offset) => {
      const read = await client.typed(bytes).read(offset);
      return read.isValid ? read : { ...read, value: read.bytes };
    },
    "GET /v1/records": (offset) => page.read(offset),
    "server-sent events": (from) => first(page.records({ from, follow: true, limit: 1 })),
  };
}

test("null, empty, text and bytes are preserved for every combination of append and read", async () => {
  await using server = await startTestServer();
  const readers = Object.entries(readersOf(server));
  for (const [writer, append] of Object.entries(writersOf(server))) {
    for (const record of RECORDS) {
      const offset = await append(record);
      for (const [reader, read] of readers) {
        const found = await read(offset);
        assert.equal(found && shown(found), shown(record), `${writer} to ${reader}`);
      }
    }
  }
});
