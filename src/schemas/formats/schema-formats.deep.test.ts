import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { after, describe, test } from "node:test";
import { promisify } from "node:util";
import { memoryPlan } from "#memory";
import { until } from "../../../test/support/until.ts";
import { BatchBuilder, encodeBatch, heldEntries, silentObserver } from "#base";
import { compressBatch, cursorIn } from "#storage/compression";
import { SchemaFormats } from "./index.ts";
import type { FindSchema } from "./index.ts";
import * as limits from "./limits.ts";
import { schemaOf } from "./testing/direct.ts";
import { Thread, Threads } from "./thread/threads.ts";

test("the meter counts a thread until it ends, and the thread frees what a large record took", async () => {
  // The count is shared with the logs of earlier tests in this process.
  const before = heldEntries.bytes;
  const held = (): number => heldEntries.bytes - before;
  const formats = new SchemaFormats();
  const schema = schemaOf("JSON", { type: "array" });
  const value = Buffer.from(
    JSON.stringify(Array.from({ length: 200_000 }, (_, id) => ({ id, name: `${id}`.repeat(9) }))),
  );
  for (let round = 0; round < 3; round++) {
    assert.deepEqual(await formats.checkRecords([{ value }], ["value"], () => schema), []);
  }
  await until(() => held() > 0 && held() < 2 * memoryPlan().schemaThreadGarbageBytes);
  await formats[Symbol.asyncDispose]();
  assert.equal(held(), 0);
});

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
      /^2 .*"n": is required\n3 the key.*no 7\n4 .*has no schema id.*\n5 .*does not contain a schema id or GUID$/,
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
    assert.match(found[1]?.message ?? "", /could not be checked: .*more than 2000 ms/);
    assert.deepEqual(
      found.map(({ kind }) => kind),
      ["invalid", "costly"],
    );
  });

  test("time in which a thread does not run counts for no deadline", async (t) => {
    await formats.checkRecords([{ value: framed(1, 1) }], ["value"], find);
    // An hour passes for each job before the thread can answer.
    let nowMs = performance.now();
    t.mock.method(performance, "now", () => nowMs);
    t.mock.method(globalThis, "setInterval", (tick: () => void) => {
      nowMs += 3_600_000;
      for (let count = 0; count < 200; count++) tick();
      // The timer of a job keeps the process running.
      return setTimeout(() => undefined, 600_000);
    });
    const records = Array.from({ length: 20_000 }, () => ({ value: framed(1, 1) }));
    assert.equal(
      await formats.checkBatch(encodeBatch(records, { nowMs: 0 }), ["value"], find),
      undefined,
    );
    await formats.parse(avro);
  });

  test("records behind those that took the time of their batch are not called invalid", async (t) => {
    await using own = new SchemaFormats();
    let nowMs = 0;
    t.mock.method(performance, "now", () => nowMs);
    const { run } = Thread.prototype as { run: (...given: unknown[]) => unknown };
    t.mock.method(Thread.prototype, "run", function (this: Thread, ...given: unknown[]) {
      this.processorMs = () => nowMs;
      if (given[0] === "read") nowMs += limits.batchDeadlineMs + 1;
      return run.apply(this, given);
    });
    const records = Array.from({ length: 20_000 }, () => ({ value: framed(1, 1) }));
    const found = await own.checkBatch(encodeBatch(records, { nowMs: 0 }), ["value"], find);
    assert.equal(found?.kind, "unchecked");
  });

  test("a summary has only names that are in the schema or its references", async () => {
    const user = schemaOf("JSON", { required: ["age"] });
    const users = { properties: { users: { additionalProperties: { $ref: "user" } } } };
    const schema = schemaOf("JSON", users, { user });
    const records = [{ value: Buffer.from('{"users":{"ann@example.com":{}}}') }];
    const [found] = await formats.checkRecords(records, ["value"], () => schema);
    assert.equal(found?.field, "users.ann@example.com.age");
    assert.equal(
      found.summary,
      'the value does not match the schema: field "users.*.age": is required',
    );
  });

  test("parses each of many schemas with a large reference once", async (t) => {
    const large = schemaOf("JSON", { description: "x".repeat(500_000) });
    const schemas = Array.from({ length: 600 }, (_, at) =>
      schemaOf(
        "JSON",
        { $ref: "large", title: `${at}` },
        at < 60 ? { large } : { large: schemaOf("JSON", {}) },
      ),
    );
    const run = t.mock.method(Thread.prototype, "run");
    for (const schema of [...schemas, ...schemas]) {
      assert.deepEqual(
        await formats.checkRecords([{ value: Buffer.from("1") }], ["value"], () => schema),
        [],
      );
    }
    const loads = run.mock.calls.filter(({ arguments: [name] }) => name === "load");
    assert.equal(loads.length, schemas.length);
  });

  test("gives a thread the records of many schemas at once", async (t) => {
    const schemas = Array.from({ length: 100 }, () => ({ ...avro }));
    const records = Array.from({ length: 1_000 }, (_, at) => ({ value: framed(at % 100, 1) }));
    const batch = encodeBatch(records, { nowMs: 0 });
    // No slice ends early because this machine is slow.
    t.mock.method(performance, "now", () => 0);
    const run = t.mock.method(Thread.prototype, "run");
    await formats.decode(
      cursorIn(batch, undefined),
      1_000,
      (_, id) => schemas[id as number] ?? "",
      {},
    );
    const job = run.mock.calls.at(-1)?.arguments[1] as { from: number; to: number };
    assert.deepEqual([job.from, job.to], [0, 1_000]);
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

  /** Each full name has a copy of the namespace, so a type takes 30 KB. */
  const withTypes = (count: number) => {
    const type = Array.from({ length: count }, (_, at) => ({
      type: "fixed",
      size: 1,
      name: `f${at}`,
    }));
    const fields = [{ name: "a", type }];
    return schemaOf("AVRO", { type: "record", name: "R", namespace: "ā".repeat(15_000), fields });
  };

  test("a schema beyond the heap is refused, and the next one gets a new thread", async (t) => {
    // On a slow processor, the deadline would come first.
    t.mock.method(globalThis, "setInterval", () => setTimeout(() => undefined, 600_000));
    await assert.rejects(formats.parse(withTypes(20_000)), /more than 256 MiB/);
    await formats.parse(avro);
  });

  test("a job that fills the heap of a used thread is repeated in a new one", async (t) => {
    t.mock.method(globalThis, "setInterval", () => setTimeout(() => undefined, 600_000));
    await using threads = new Threads(silentObserver);
    const used = new Set<Thread>();
    for (const count of [2_500, 7_000]) {
      await threads.use({}, (thread) => {
        used.add(thread);
        return thread.keyOf(withTypes(count));
      });
    }
    assert.deepEqual(
      [...used].map(({ wasCrowded }) => wasCrowded),
      [true, false],
    );
    // The second one has too many schemas to stay.
    await until(() => [...used].every(({ isIdle }) => !isIdle));
  });

  test("a flag of the process does not change the heap of a thread, and applies again afterwards", async () => {
    const script = `
      import { once } from "node:events";
      import { Worker } from "node:worker_threads";
      import { Thread } from ${JSON.stringify(new URL("thread/threads.ts", import.meta.url).href)};
      const program = \`
        const { parentPort } = require("node:worker_threads");
        parentPort.on("message", () => parentPort.postMessage({ result: require("node:v8").getHeapStatistics().heap_size_limit >> 20 }));
        parentPort.postMessage({});\`;
      const own = await new Thread(program, () => {}).use((thread) => thread.run("parse"));
      const other = new Worker(program, { eval: true, execArgv: [] });
      await once(other, "message");
      other.postMessage(0);
      console.log(JSON.stringify([own, (await once(other, "message"))[0].result]));
      process.exit();`;
    const flags = [
      "--max_semi_space_size=64",
      "--import",
      "tsx",
      "--input-type=module",
      "--eval",
      script,
    ];
    const env = { NODE_OPTIONS: "--max-old-space-size=1000" };
    const { stdout } = await promisify(execFile)(process.execPath, flags, { env });
    const [own = 0, other] = JSON.parse(stdout) as number[];
    assert.ok(
      own <= limits.threadHeapMiBMax + memoryPlan().schemaThreadYoungBytes / 2 ** 20,
      stdout,
    );
    assert.equal(other, 1_000 + 3 * 64);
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
      assert.match(JSON.stringify(outcomes[0]?.result), reason);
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
