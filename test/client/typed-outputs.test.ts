/** A handler's outputs to typed topics. The type checker runs a part of these tests. */
import assert from "node:assert/strict";
import { after, before, describe, test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { z } from "zod";
import { type Client, type Codec, type Delivery, json } from "../../src/clients/node/index.ts";
import { startTestServer, type TestServer } from "../../src/clients/test-server/index.ts";

let server: TestServer;
let client: Client;

const Mail = z.object({ to: z.string().min(1) });

const slow: Codec<string> = {
  encode: async (value) => {
    await nextTurn();
    if (value === "invalid") throw new Error("no such value");
    return Buffer.from(value);
  },
  decode: (bytes) => Buffer.from(bytes).toString(),
};

type Handler = (record: Pick<Delivery, "produce" | "cancel" | "reject">) => void;

/** Runs the handler once in a new group, and resolves with the errors. Each way has its own path in the worker. */
async function handle(way: string, group: string, handler: Handler): Promise<string[]> {
  const errors: string[] = [];
  const onError = (error: unknown): number => errors.push((error as Error).message);
  const options = { follow: false, attempts: 1, onError };
  const consumer = client.topic("orders").typed<number>().consumer(group, options);
  if (way === "run") await consumer.run(handler);
  else if (way === "runBatch") await consumer.runBatch((records) => records.forEach(handler));
  else for await (const record of consumer) handler(record);
  return errors;
}

async function textsOf(name: string, partition = 0): Promise<string[]> {
  const texts = [];
  for await (const record of client.topic(name, { partition }).records()) texts.push(record.text());
  return texts;
}

describe("an output to a typed topic", () => {
  before(async () => {
    server = await startTestServer({ topics: ["orders"] });
    client = server.client();
    await client.topic("orders").produce({ value: "1" });
  });
  after(() => server.close());

  test("a value is validated at the call, and gets its options and the header of its schema", async () => {
    await client.createTopic("mails", { partitions: 3 });
    const mails = client
      .topic("mails", { partition: 2 })
      .typed(await client.registerSchema("mails", Mail));
    const errors = await handle("run", "mailer", (record) => {
      record.produce(mails, { to: "ada" }, { key: "k", headers: { kind: "welcome" } });
      record.produce(mails, { to: "bob" }, { partition: 1 });
      record.produce(mails, { to: "cy" }, { id: "kept", delayMs: 3_600_000 });
      record.produce(mails, { to: "dan" }, { id: "cancelled", delayMs: 3_600_000 });
      record.cancel(mails, "cancelled");
      assert.throws(() => record.produce(mails, { to: "" }), { code: "INVALID_ARGUMENT" });
      // @ts-expect-error The value has another type.
      assert.throws(() => record.produce(mails, { to: 1 }), { code: "INVALID_ARGUMENT" });
      // @ts-expect-error A typed topic takes no record.
      assert.throws(() => record.produce(mails, { value: "ada" }), { code: "INVALID_ARGUMENT" });
      // @ts-expect-error The option is misspelt.
      assert.throws(() => record.produce(mails, { to: "ada" }, { kye: "k" }), /Did you mean "key"/);
      // @ts-expect-error A name takes no object.
      assert.throws(() => record.produce("mails", { value: { to: "ada" } }), /topic\.typed\(\)/);
    });
    assert.deepEqual(errors, []);
    assert.deepEqual(await textsOf("mails", 2), ['{"to":"ada"}']);
    assert.deepEqual(await textsOf("mails", 1), ['{"to":"bob"}']);
    const first = await client.topic("mails", { partition: 2 }).read(0);
    assert.deepEqual(
      [first.keyText(), ...first.headers.map(({ key }) => key)],
      ["k", "kind", "__value_schema_id"],
    );
    assert.equal((await client.delayed("mails")).count, 1);
  });

  test("an error names the topic, or the remedy for an untyped one", async () => {
    const out = client.topic("out");
    const errors = await handle("run", "mistaken", (record) => {
      assert.throws(() => record.produce(out.typed(json(Mail)), { to: "" }), /output to "out"/);
      assert.throws(() => record.produce(out as never, { value: "" }), /its name, or call typed/);
    });
    assert.deepEqual(errors, []);
  });

  test("the key determines the partition, as it does for the whole topic", async () => {
    await client.createTopic("wide", { partitions: 3 });
    const whole = client.topic("wide", { partition: "all" }).typed();
    const keys = ["a", "b", "c", "d"];
    for (const key of keys) await whole.produce(key, { key });
    await handle("run", "spreader", (record) => {
      for (const key of keys) record.produce(client.topic("wide").typed(), key, { key });
    });
    for (const partition of [0, 1, 2]) {
      const texts = await textsOf("wide", partition);
      assert.ok(texts.length < 2 * keys.length);
      assert.deepEqual(texts.slice(texts.length / 2), texts.slice(0, texts.length / 2));
    }
  });

  test("a missing topic is not created", async () => {
    const fresh = client.topic("fresh", { create: true }).typed();
    const errors = await handle("run", "creator", (record) => record.produce(fresh, 1));
    assert.match(errors.join(), /there is no topic/);
  });

  test("a value can be changed after the call", async () => {
    await client.createTopic("copies");
    const copies = client.topic("copies", { partition: "all" }).typed(json(Mail));
    await handle("run", "copier", (record) => {
      const mail = { to: "ada" };
      record.produce(copies, mail);
      mail.to = "bob";
    });
    assert.deepEqual(await textsOf("copies"), ['{"to":"ada"}']);
  });

  for (const way of ["run", "runBatch", "loop"]) {
    test(`${way} waits for an asynchronous codec, and appends all outputs in order or none`, async () => {
      await client.createTopic(way);
      const topic = client.topic(way).typed(slow);
      const produce = (value: string, last?: Handler): Promise<string[]> =>
        handle(way, `${way}-${value.length}-${Boolean(last)}`, (record) => {
          record.produce(topic, value);
          record.produce(way, { value: "second" });
          last?.(record);
        });
      assert.match(
        (await produce("invalid")).join(),
        new RegExp(`output to "${way}" .*no such value`),
      );
      assert.match((await produce("x".repeat(2 ** 21))).join(), /bytes/);
      assert.deepEqual(await produce("invalid", (record) => record.reject("unwanted")), []);
      assert.deepEqual(await produce("first"), []);
      assert.deepEqual(await textsOf(way), ["first", "second"]);
    });
  }
});
