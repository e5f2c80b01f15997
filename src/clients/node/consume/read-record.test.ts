import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { isDeepStrictEqual } from "node:util";
import { encodeBatch, type ProglogError, type RecordInput } from "#base";
import { type Client, connect, json, type LogRecord, type ReadRecord } from "../index.ts";
import { FakeLogServer } from "../testing/fake-log-server.ts";

async function withServer(
  run: (server: FakeLogServer, client: Client) => Promise<void>,
): Promise<void> {
  await using server = await FakeLogServer.start();
  await using client = connect(server.address);
  await run(server, client);
}

const utf8 = (text: string): Uint8Array => new TextEncoder().encode(text);

interface Order {
  readonly id: string;
}

describe("strings", () => {
  test("are accepted as value, key and header by each way to append", () =>
    withServer(async (_, client) => {
      const record = { value: "Zoë", key: "k", headers: [{ key: "h", value: "1" }] };
      await client.produce(record);
      await using producer = client.producer();
      await producer.send(record);
      producer.trySend(record);
      await producer.flush();
      const { value, ...meta } = record;
      await client.typed({ encode: utf8, decode: () => "" }).produce(value, meta);
      await using typed = client
        .typed({ encode: utf8, decode: () => "" })
        .producer({ idempotent: false });
      await typed.send(value, meta);
      await typed.flush();
      let count = 0;
      for await (const read of client.records()) {
        assert.deepEqual(read.value, utf8("Zoë"));
        assert.deepEqual(read.key, utf8("k"));
        assert.deepEqual(read.headers, [{ key: "h", value: utf8("1") }]);
        count += 1;
      }
      assert.equal(count, 5);
    }));

  test("that wait for space in the buffer are appended unchanged", () =>
    withServer(async (server, client) => {
      await using producer = client.producer({ bufferBytesMax: 1 });
      await Promise.all(["a", "b", "c"].map((value) => producer.send({ value })));
      await producer.flush();
      assert.deepEqual(server.values, ["a", "b", "c"]);
    }));

  test("with an unpaired surrogate, and fields of other types, are rejected with a remedy", () =>
    withServer(async (server, client) => {
      for (const [record, words] of [
        [{ value: "😀".slice(0, 1) }, /value has an unpaired surrogate/],
        [
          { value: null, headers: [{ key: "h", value: "\udc00" }] },
          /header "\w+" has an unpaired surrogate/,
        ],
        [
          { value: { id: 1 } },
          /a string, a Uint8Array or null, not an object: convert it with JSON.stringify/,
        ],
        [{ value: Promise.resolve("x") }, /not a Promise: await it/],
        [{ value: new ArrayBuffer(1) }, /not an ArrayBuffer: pass new Uint8Array/],
        [{ value: new Uint16Array(1) }, /not a Uint16Array: pass new Uint8Array/],
        [{ value: "x", key: 5 }, /key must be a string, a Uint8Array or null, not a number/],
        [{}, /value must be .*, not undefined/],
      ] as const) {
        await assert.rejects(client.produce(record as unknown as RecordInput), (error) => {
          const { code, notAppended, message } = error as ProglogError;
          assert.deepEqual([code, notAppended], ["INVALID_ARGUMENT", true]);
          assert.match(message, words);
          return true;
        });
      }
      assert.equal(server.next, 0);
    }));
});

describe("a record that was read", () => {
  test("returns its value as text and as JSON", () =>
    withServer(async (server, client) => {
      server.addBatch(
        encodeBatch([{ value: utf8('{"id":"ü"}') }, { value: null }, { value: utf8("{") }], {
          nowMs: 1,
        }),
      );
      const streamed: ReadRecord[] = [];
      for await (const record of client.records()) streamed.push(record);
      const read = [await client.read(0), await client.read(1), await client.read(2)];
      for (const [order, none, broken] of [streamed, read]) {
        assert.ok(order && none && broken);
        assert.equal(order.text(), '{"id":"ü"}');
        assert.equal(order.json<Order>().id, "ü");
        assert.equal(none.text(), "");
        assert.throws(() => none.json(), /record at offset 1 is not JSON: its value is null/);
        assert.throws(() => broken.json(), { code: "INVALID_ARGUMENT", details: { offset: "2" } });
      }
    }));

  test("equals an object with the same data, and is spread and printed like one", () =>
    withServer(async (server, client) => {
      server.addBatch(encodeBatch([{ value: utf8("a") }], { nowMs: 5 }));
      const data: LogRecord = {
        offset: 0,
        term: 7,
        timestampMs: 5,
        key: null,
        headers: [],
        value: utf8("a"),
      };
      const { value: streamed } = await client.records().next();
      assert.ok(streamed);
      assert.deepEqual(streamed, data);
      assert.deepEqual({ ...(await client.read(0)), value: utf8("a") }, data);
      assert.deepEqual(Object.keys(streamed).sort(), Object.keys(data).sort());
      assert.equal(JSON.stringify({ ...streamed }), JSON.stringify(streamed));
      assert.deepEqual(structuredClone(streamed), data);
    }));

  test("late in a long stream has the same methods and data", () =>
    withServer(async (server, client) => {
      const records = Array.from({ length: 10_001 }, (_, i) => ({ value: utf8(String(i)) }));
      server.addBatch(encodeBatch(records, { nowMs: 5 }));
      let last: ReadRecord | undefined;
      for await (const record of client.records()) {
        assert.equal(record.text(), String(record.offset));
        last = record;
      }
      assert.equal(last?.json(), 10_000);
      const data = { offset: 10_000, term: 7, timestampMs: 5, key: null, headers: [] };
      assert.ok(isDeepStrictEqual({ ...last }, { ...data, value: utf8("10000") }));
    }));
});

test("JSON has a type without a schema", () =>
  withServer(async (_, client) => {
    const order: Order = { id: "a" };
    await client.typed<Order>().produce(order);
    await client.typed(json<Order>()).produce(order);
    for await (const record of client.typed<Order>().records()) {
      assert.equal(record.isValid && record.value.id, "a");
    }
    const misuse = (): Promise<unknown> => {
      // @ts-expect-error: an order has an id
      return client.typed(json<Order>()).produce({});
    };
    assert.equal(typeof misuse, "function");
  }));
