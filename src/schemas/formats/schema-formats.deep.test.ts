import assert from "node:assert/strict";
import { once } from "node:events";
import { after, describe, test } from "node:test";
import { until } from "../../../test/support/until.ts";
import { BatchBuilder, encodeBatch, silentObserver } from "#base";
import { compressBatch, cursorIn } from "#storage/compression";
import { SchemaFormats } from "./index.ts";
import type { FindSchema } from "./index.ts";
import { schemaOf } from "./testing/direct.ts";
import { Threads } from "./thread/threads.ts";

describe("SchemaFormats", () => {
  const formats = new SchemaFormats();
  after(() => formats[Symbol.asyncDispose]());
  const avro = schemaOf("AVRO", {
    type: "record",
    name: "R",
    fields: [{ name: "ok", type: "boolean" }],
  });
  const proto = schemaOf("PROTOBUF", "message A {} message B { required int32 n = 1; }");
  const GUID = "abababab-abab-abab-abab-abababababab";
  const find: FindSchema = (_, name = 1) =>
    name === 1 ? avro : name === GUID ? proto : `no ${name}`;
  const framed = (id: number, byte: number) => Uint8Array.of(0, 0, 0, 0, id, byte);

  test("finds the first invalid record of a batch that takes several slices", async () => {
    const records = Array.from({ length: 9_000 }, (_, at) => ({
      value: framed(1, at < 8_500 ? 1 : 2),
    }));
    const plain = encodeBatch(records, { nowMs: 0 });
    for (const batch of [
      plain,
      await compressBatch(plain, "lz4"),
      await compressBatch(plain, "gzip"),
    ]) {
      const found = await formats.checkBatch(batch, ["value"], find);
      assert.match(found?.message ?? "", /^the value of record 8500 .*field "ok"/);
      assert.equal(await formats.checkBatch(batch, ["key"], find), undefined);
    }
  });

  test("gives each record its own outcome", async () => {
    const named = (hex: string) => [{ key: "__value_schema_id", value: Buffer.from(hex, "hex") }];
    const headers = named(`01${"ab".repeat(16)}0202`);
    const found = await formats.checkRecords(
      [
        { value: null },
        { value: Uint8Array.of(8, 1), headers },
        { value: Uint8Array.of(), headers },
        { key: framed(7, 1), value: framed(8, 1) },
        { value: Uint8Array.of(1) },
        { value: framed(1, 1), headers: named("01") },
        { value: framed(1, 1) },
      ],
      ["key", "value"],
      find,
    );
    const lines = found.map(({ position, message }) => `${position} ${message}`).join("\n");
    assert.match(
      lines,
      /^2 .*"n": is required\n3 the key.*no 7\n4 .*names no schema.*\n5 .*no id or GUID$/,
    );
  });

  test("a record beyond the deadline is refused alone, while another client is served", async () => {
    const slow = schemaOf("JSON", { pattern: "^(a+)+$" });
    await Promise.all([formats.parse(avro), formats.parse(avro, { client: "other" })]);
    const records = ["b", "a", `${"a".repeat(60)}!`, "a"].map((text) => ({
      value: Buffer.from(`"${text}"`),
    }));
    const checked = formats.checkRecords(records, ["value"], () => slow, { client: "slow" });
    await new Promise(setImmediate);
    const behind = formats.parse(avro, { client: "slow" }).then(() => "slow");
    const other = formats.parse(avro, { client: "other" }).then(() => "other");
    assert.equal(await Promise.race([behind, other]), "other");
    const found = await checked;
    assert.deepEqual(
      found.map(({ position }) => position),
      [0, 2],
    );
    assert.match(found[1]?.message ?? "", /more than 2000 ms/);
  });

  test("clients without names leave a thread to another topic, and one to named clients", async () => {
    await using threads = new Threads(silentObserver);
    const began: string[] = [];
    const done = new AbortController();
    const ended = once(done.signal, "abort");
    const held = ["a", "a", "b", "c"].map((topic) =>
      threads.use({ topic }, () => {
        began.push(topic);
        return ended;
      }),
    );
    await until(() => began.length >= 2);
    assert.deepEqual(began.toSorted(), ["a", "b"]);
    await threads.use({ client: "named" }, (thread) => thread.run("parse", avro));
    assert.equal(began.length, 2);
    done.abort();
    await Promise.all(held);
  });

  test("a schema beyond the heap is refused, and the next one gets a new thread", async (t) => {
    // On a busy machine, the deadline would come first.
    t.mock.method(globalThis, "setInterval", () => setTimeout(() => undefined, 600_000));
    const type = Array.from({ length: 20_000 }, (_, at) => ({
      type: "fixed",
      size: 1,
      name: `f${at}`,
    }));
    // Each full name has a copy of the namespace.
    const source = {
      type: "record",
      name: "R",
      namespace: "ā".repeat(15_000),
      fields: [{ name: "a", type }],
    };
    await assert.rejects(formats.parse(schemaOf("AVRO", source)), /more than 256 MiB/);
    await formats.parse(avro);
  });

  test("does not decode Protobuf that would become a huge list or text", async () => {
    const text = `syntax = "proto3"; message A { repeated A a = 1; repeated bool ${"b".repeat(9_000)} = 2; }`;
    const schema = schemaOf("PROTOBUF", text);
    for (const [parts, reason] of [
      [[Buffer.alloc(4_000, Buffer.of(10, 0))], /too long/],
      [[Buffer.of(18, 128, 128, 64), Buffer.alloc(2 ** 20)], /1000000 values/],
    ] as const) {
      const builder = new BatchBuilder();
      builder.addChecked({ value: Buffer.concat([framed(1, 0), ...parts]) }, 0);
      const cursor = cursorIn(builder.finish(), undefined);
      const { outcomes } = await formats.decode(cursor, 1, () => schema, {});
      assert.match(outcomes[0]?.message ?? "", reason);
    }
  });

  test("refuses large and unusable schemas, and loads those again that it has dropped", async () => {
    const padded = (bytes: number) => schemaOf("JSON", { title: "x".repeat(bytes) });
    await assert.rejects(formats.parse(schemaOf("JSON", {}, { a: padded(2 ** 20) })), {
      code: "INVALID_ARGUMENT",
    });
    const records = [{ value: framed(1, 1) }];
    const [found] = await formats.checkRecords(records, ["value"], () => schemaOf("AVRO", "{"));
    assert.match(found?.message ?? "", /cannot be used/);
    for (let round = 0; round < 4; round++) {
      await formats.compare(padded(1e6), padded(1e6));
      assert.deepEqual(await formats.checkRecords(records, ["value"], find), []);
    }
  });

  test("passes nothing after it was closed", async () => {
    const closed = new SchemaFormats();
    const refused = assert.rejects(
      closed.checkRecords([{ value: framed(1, 1) }], ["value"], find),
      { code: "UNAVAILABLE" },
    );
    await closed[Symbol.asyncDispose]();
    await refused;
  });
});
