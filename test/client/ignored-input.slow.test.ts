/** A call rejects input that it would ignore, misread or store only in part, and then changes nothing. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { credentials } from "@grpc/grpc-js";
import { z } from "zod";
import * as browser from "../../src/clients/browser/index.ts";
import { openLog } from "../../src/clients/embedded/index.ts";
import { type Client, connect, json } from "../../src/clients/node/index.ts";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { makeFolder } from "../support/program.ts";

type Mistake = readonly [call: () => unknown, message: RegExp];

const value = "x";
const SECONDS = 1_767_225_600;
const FIELDS: readonly (readonly [object, RegExp])[] = [
  [{ topic: "other" }, /"topic".*topic\(name\)/],
  [{ partition: 1 }, /"partition".*topic\(name, \{ partition/],
  [{ kye: "k" }, /Did you mean "key"/],
  [{ jobId: "a" }, /produce\(record, \{ jobId/],
  [{ offset: 7 }, /no field "offset"/],
  [{ offset: 7, timestampMs: 1, tenant: "a" }, /no field "tenant"/],
  [{ timestampMs: SECONDS }, /looks like seconds: multiply/],
];

async function assertRejected(mistakes: readonly Mistake[]): Promise<void> {
  for (const [call, message] of mistakes) {
    await assert.rejects(
      async () => await call(),
      { code: "INVALID_ARGUMENT", message },
      String(call),
    );
  }
}

function withEachField(append: (record: { value: string }) => unknown): Mistake[] {
  return FIELDS.map(([fields, message]) => [() => append({ value, ...fields }), message]);
}

for (const kind of ["node", "browser"]) {
  const start = async () => {
    const server = await startTestServer({ topics: ["in", "out"] });
    const client =
      kind === "node" ? server.client() : (browser.connect(server.httpUrl) as unknown as Client);
    return { server, client };
  };

  test(`${kind}: appends and administration reject what they would ignore`, async () => {
    const { server, client } = await start();
    await using _ = server;
    for (const topic of [client.topic("out"), client.topic("out", { partition: "all" })]) {
      await assertRejected([
        ...withEachField((record) => topic.produce(record)),
        ...withEachField((record) => topic.produce(record, { jobId: "a" })),
        [() => topic.produce({ value }, { dedupId: "a" } as object), /Did you mean "dedupeId"/],
        [() => topic.produce({ value }, { jobId: "a", attempts: 3 } as object), /"attempts"/],
        [() => topic.produce({ value }, { id: 42 } as object), /id must be a string/],
        [() => topic.produce({ value }, 5_000 as never), /expects an object/],
        [() => topic.records({ folow: true } as object), /Did you mean "follow"/],
        [() => topic.offsets({ timestamp: 1 } as object), /no option "timestamp"/],
        [() => topic.cancel("a", { force: true } as object), /"force"/],
      ]);
    }
    await assertRejected([
      [() => client.produce({ value }, { jobId: "a" }), /"default" does not support jobId/],
      [() => client.produce({ value }, { id: "a" }), /"default" does not support .*\bid\b/],
      [() => client.read(0, { minOfset: 1 } as object), /Did you mean "minOffset"/],
      [() => client.topic("new", { create: "false" as never }), /"create" must be true or false/],
      [() => client.topic("out", { partiton: 1 } as object), /Did you mean "partition"/],
      [() => client.deleteTopic("out", { dryRun: true } as object), /"dryRun"/],
      [() => client.createTopic("out", { ifMissing: "false" as never }), /"ifMissing"/],
      [() => client.changeTopic("out", { retention: { ms: 0 } }), /"unlimited"/],
      [() => client.eraseKey("out", 7 as never), /string or bytes/],
    ]);
    assert.deepEqual([await server.records("out"), await server.records("default")], [[], []]);
  });

  test(`${kind}: reads reject a misspelled consistency`, async () => {
    const { server, client } = await start();
    await using _ = server;
    await client.topic("in").produce({ value });
    const stael = { consistency: "stael" as never };
    const message = /consistency must be "stale" or "linearizable", not "stael"/;
    await assertRejected([[() => client.topic("in").read(0, stael), message]]);
    for (const topic of [
      client.topic("in"),
      client.topic("in", { partition: 0 }),
      client.topic("in", { partition: "all" }),
    ]) {
      await assertRejected([
        [() => topic.offsets(stael), message],
        [() => topic.records(stael).next(), message],
        [() => topic.records({ ...stael, follow: true }).next(), message],
        [() => topic.search({ ...stael, text: value }).next(), message],
      ]);
    }
    const first = client.topic("in").records({ ...stael, from: 0, follow: true });
    await assertRejected([[() => first.next(), message]]);
  });

  test(`${kind}: an offset without a partition is rejected with the client's own syntax`, async () => {
    const { server, client } = await start();
    await using _ = server;
    await client.createTopic("wide", { partitions: 2 });
    const wide = client.topic("wide");
    const message = /has 2 partitions.*as in topic\("wide", \{ partition: 0 \}\)$/;
    await assertRejected([
      [() => wide.read(0), message],
      [() => wide.offsets(), message],
      [() => wide.records({ from: 0 }).next(), message],
      [() => wide.produce({ value }, { expectedOffset: 0 }), message],
    ]);
  });

  test(`${kind}: a record that was read can be appended, with any timestamp`, async () => {
    const { server, client } = await start();
    await using _ = server;
    const old = { key: "k", value, headers: { a: "b" }, offset: 0, timestampMs: SECONDS };
    await client.topic("in").produce(old);
    const out = client.topic("out");
    const whole = client.topic("out", { partition: "all" });
    await out.produce(await client.topic("in").read(0));
    for await (const record of client.topic("in", { partition: "all" }).records()) {
      await whole.produce(record);
      await out.produce({ ...record, value }, { dedupeId: "a" });
    }
    await client
      .topic("in")
      .consumer("copier", { follow: false, attempts: 1 })
      .run((record) => record.produce("out", record));
    const copies = (await server.records("out")).map((each) => [
      each.keyText(),
      each.headerText("a"),
      each.timestampMs,
    ]);
    assert.deepEqual(copies, Array(4).fill(["k", "b", SECONDS]));
  });

  test(`${kind}: jobs, outputs, progress and schedules reject JSON that would lose content`, async () => {
    const { server, client } = await start();
    await using _ = server;
    const mail = await client.queue("mail");
    const data = { to: new Set(["ada"]) };
    const lost = /the field to is a Set.*Array\.from/;
    await assertRejected([
      [() => mail.add(data), lost],
      [() => mail.add({ file: Buffer.from("a") }), /the field file is a Buffer.*base64/],
      [() => mail.addAll([{ data: 1 }, { data }]), lost],
      [() => mail.schedule("daily", data, { cron: "@daily" }), lost],
    ]);
    const added = await mail.add({ at: new Date(0), none: undefined });
    await using _worker = mail.work(
      (job) =>
        assertRejected([
          [() => job.add(mail, data), lost],
          [() => job.progress(data), lost],
          [() => job.progress(value.repeat(2_000)), /at most 1024 bytes/],
        ]),
      { attempts: 1 },
    );
    const { state, error, data: stored } = await mail.wait(added);
    assert.deepEqual(
      [state, error, stored],
      ["finished", undefined, { at: "1970-01-01T00:00:00.000Z" }],
    );
    assert.equal((await server.records("mail")).length, 1);
  });

  test(`${kind}: a handler's outputs reject what they would ignore`, async () => {
    const { server, client } = await start();
    await using _ = server;
    await client.topic("in").produce({ value });
    const checks: Promise<void>[] = [];
    await client
      .topic("in")
      .consumer("g", { follow: false, attempts: 1 })
      .run((record) => {
        const check = assertRejected([
          ...withEachField((output) => record.produce("out", output)),
          [() => record.produce("out", { value }, { priority: 1 as never }), /priority must be/],
        ]);
        checks.push(check);
        return check;
      });
    assert.equal((await Promise.all(checks)).length, 1);
    assert.deepEqual(await server.records("out"), []);
  });
}

test("producers, typed topics and connect() reject what they would ignore", async () => {
  await using server = await startTestServer({ topics: ["out"] });
  const client = server.client();
  const topic = client.topic("out");
  await using producer = topic.producer();
  await using typed = topic.typed().producer();
  const record = { key: "ada", value: 1 };
  await assertRejected([
    ...withEachField((each) => producer.send(each)),
    ...withEachField((each) => client.produceAll([{ topic: "out", records: [{ value }, each] }])),
    [() => producer.send({ value }, { dedupeId: "a" } as object), /produce\(record, \{ dedupeId/],
    [() => producer.flush({ timeoutMs: 1 } as object), /"timeoutMs"/],
    [() => typed.delete("a", { delayMs: 1 } as object), /"delayMs"/],
    [() => typed.send({ price: NaN }), /the field price is NaN/],
    [() => topic.typed().produce(record), /produce\(value, \{ key \}\)/],
    [() => topic.typed().produce(1, "key" as never), /expects an object/],
    [() => topic.producer({ lingerms: 1 } as object), /Did you mean "lingerMs"/],
    [() => topic.producer({ idempotent: "false" as never }), /"idempotent"/],
    [() => topic.producer({ deliveryTimeoutMs: NaN }), /deliveryTimeoutMs must be/],
    [() => topic.records({ form: 7 } as object), /Did you mean "from"/],
    [() => json(z.number(), { unknown: "keep" } as object), /"unknown"/],
    [() => connect(server.address, { tsl: {} } as object), /"tsl"/],
  ]);
  assert.throws(
    () => connect(server.address, { credentials: credentials.createInsecure(), tls: {} }),
    { code: "CONFIGURATION" },
  );
  await topic.typed().produce(record, { key: null });
  assert.deepEqual(
    (await server.records("out")).map((each) => each.json()),
    [record],
  );
});

test("a schema does not store the fields that it strips", async () => {
  await using server = await startTestServer();
  const mail = await server.client().queue("mail", { schema: json(z.object({ id: z.number() })) });
  const row = { id: 7, passwordHash: "secret" };
  await mail.add(row);
  assert.equal((await server.records("mail"))[0]?.text(), '{"id":7}');
});

test("the embedded log rejects what it would ignore", async (t) => {
  const folder = makeFolder(t);
  await assertRejected([
    [() => openLog(folder, { retentionMS: 1 } as object), /Did you mean "retentionMs"/],
    [() => openLog(folder, { retentionMs: "7d" as never }), /number of milliseconds/],
    [() => openLog(folder, { fsync: "relaxed" as never }), /"fsync"/],
  ]);
  await using log = await openLog(folder, { fsync: false });
  for (const records of [log, log.topic("out")]) {
    const loose = records as { append(...given: unknown[]): unknown };
    await assertRejected([
      ...withEachField((record) => records.append([{ value }, record])),
      [() => loose.append([{ value }], { expectedOffset: 7 }), /has no options/],
    ]);
    await records.append([{ value }]);
    assert.deepEqual(await records.append([await records.read(0)]), { baseOffset: 1 });
  }
});
