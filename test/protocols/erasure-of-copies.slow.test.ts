/** An erasure covers the copies of a record that the server itself has made. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import {
  BATCH_CODEC,
  CONSUMERS_TOPIC,
  Deferred,
  delayedTopicOf,
  encodeBatch,
  HELD_TOPIC,
  systemClock,
} from "../../src/base/index.ts";
import type { RecordInput } from "../../src/base/index.ts";
import { copiesWaitMsMax } from "../../src/agent/erasure/limits.ts";
import { ClusterClient, connect } from "../../src/clients/node/index.ts";
import { HeldCleaner } from "../../src/groups/consumers/driver/held/held-cleaner.ts";
import { Consumers } from "../../src/groups/consumers/driver/index.ts";
import { until } from "../support/cluster.ts";
import { compressed } from "../support/compressed.ts";
import { startServer } from "../support/server.ts";

const TOPIC = "people";
const LETTERS = "people.mail.dead";

const withoutAnn = (text: string): string => (/^ann$|use ann/.test(text) ? "-" : text);

async function sceneOf(t: TestContext) {
  // No job points at the records of `hold`, so the cleaner would delete them.
  t.mock.method(HeldCleaner.prototype, "sweep", () => undefined);
  const agent = await startServer(t, { fsync: "relaxed" });
  const { replica } = agent;
  const client = connect(agent.rpcAddress);
  const operator = new ClusterClient(agent.rpcAddress, { log: TOPIC });
  t.after(async () => {
    operator.close();
    await client.close();
  });
  await client.createTopic(TOPIC);
  const idOf = (topic: string): number => replica.topicTable.named(topic)?.id ?? assert.fail(topic);
  const stored = async (topic: string) => {
    const all = [];
    for await (const record of client.topic(topic, { partition: 0 }).records()) all.push(record);
    return all;
  };
  /** An erased record is "-". */
  const read = async (topic: string): Promise<string[]> =>
    (await stored(topic)).map((record) => (record.value === null ? "-" : record.text()));
  const reject = (topic: string, group: string) =>
    client
      .topic(topic)
      .consumer(group, { attempts: 1, follow: false, onError: () => undefined })
      .run((record) => assert.fail(`cannot use ${record.text()}`));
  /** Without `key`, the record is an error. */
  const hold = (
    topic: string,
    offset: number,
    value: string,
    key?: string | null,
    others: RecordInput["headers"] = [],
  ) => {
    const first = { key: "key", value: typeof key === "string" ? Buffer.from(key) : null };
    const record = {
      key: Buffer.from(`${idOf(topic)}/0/${offset}`),
      value: Buffer.from(value),
      headers: key === undefined ? [] : [first, ...others],
    };
    const to = { topic: HELD_TOPIC, partition: 0, create: true };
    return replica.appends.appendBatch(encodeBatch([record], { nowMs: 1 }), { to });
  };
  const produce = async (...values: string[]): Promise<void> => {
    for (const value of values) await client.topic(TOPIC).produce({ value });
  };
  const erase = async (from: number): Promise<void> =>
    assert.deepEqual((await operator.ask("EraseRecords", { from })).incomplete ?? [], []);
  const removeBefore = (topic: string, offset: number) =>
    replica.retention.removeBefore({ topic, partition: 0 }, offset);
  return {
    replica,
    client,
    operator,
    idOf,
    stored,
    read,
    reject,
    hold,
    produce,
    erase,
    removeBefore,
  };
}

test("an erasure by offset covers the letters in every group, after redrives, and their letters", async (t) => {
  const { replica, operator, idOf, read, reject, hold, produce, erase, removeBefore } =
    await sceneOf(t);
  await produce("ann");
  for (const group of ["mail", "post"]) await reject(TOPIC, group);
  await operator.ask("RedriveGroup", { group: "mail", topic: TOPIC, log: "" });
  await reject(TOPIC, "mail");
  await produce("bob");
  for (const group of ["mail", "post"]) await reject(TOPIC, group);
  await reject(LETTERS, "audit");
  await hold(LETTERS, 0, "cannot use ann");
  assert.deepEqual(await read(LETTERS), ["ann", "ann", "bob"]);
  await removeBefore(LETTERS, 1);
  // An error is not stored if its letter is written in the same entry, so the number varies.
  const errors = await read(HELD_TOPIC);
  assert.ok(errors.filter((text) => text.includes("use ann")).length > 1);
  assert.doesNotMatch((await read(CONSUMERS_TOPIC)).join(), /cannot use/);

  await erase(0);
  assert.deepEqual(await read(LETTERS), ["-", "bob"]);
  assert.equal(
    replica.topicTable.erasures.all.find(({ topicId }) => topicId === idOf(LETTERS))?.from,
    0,
  );
  assert.deepEqual(await read("people.post.dead"), ["-", "bob"]);
  assert.deepEqual((await read(`${LETTERS}.audit.dead`)).sort(), ["-", "-", "bob"]);
  assert.deepEqual(await read(HELD_TOPIC), errors.map(withoutAnn));
});

test("an erasure by offset covers every version of the delayed record, and no other job with its id", async (t) => {
  const { client, idOf, read, erase } = await sceneOf(t);
  const people = client.topic(TOPIC);
  const day = { delayMs: 86_400_000 };
  await people.produce({ value: "bob" }, { id: "reminder", delayMs: 1 });
  await until(async () => (await read(TOPIC)).length === 1);
  await people.produce({ value: "ann" }, { id: "reminder", ...day });
  for (const time of [day, day, { delayMs: 0 }]) await people.reschedule("reminder", time);
  await people.produce({ value: "eve" }, { id: "reminder", ...day });
  const copies = async (): Promise<string[]> =>
    (await read(delayedTopicOf(idOf(TOPIC)))).filter((text) => /^[a-z]+$/.test(text));
  assert.deepEqual(await copies(), ["bob", "ann", "ann", "ann", "eve"]);

  await erase(1);
  assert.deepEqual(await copies(), ["bob", "eve"]);
  await erase(0);
  assert.deepEqual(await copies(), ["eve"]);
  await people.reschedule("reminder", { delayMs: 0 });
  assert.deepEqual(await read(TOPIC), ["-", "-", "eve"]);
});

test("an erasure by offset covers the held records of a deleted record, even if its range is forgotten", async (t) => {
  const { replica, idOf, read, hold, produce, erase, removeBefore } = await sceneOf(t);
  await produce("ann", "bob");
  await hold(TOPIC, 0, "ann", null);
  await hold(TOPIC, 0, "cannot use ann");
  await hold(TOPIC, 1, "bob", null);
  await removeBefore(TOPIC, 2);
  const { eraser, topicTable } = replica;
  const eraseRecords = eraser.eraseRecords.bind(eraser);
  t.mock.method(eraser, "eraseRecords", async (...all: Parameters<typeof eraseRecords>) => {
    await eraseRecords(...all);
    topicTable.erasures.forget(
      [{ topicId: idOf(TOPIC), partition: 0, from: 0, to: 1 }],
      0,
      () => true,
    );
  });
  await erase(0);
  assert.deepEqual(await read(HELD_TOPIC), ["-", "-", "bob"]);
});

test("a held record that is copied during the erasure is erased too", async (t) => {
  const { replica, read, hold, produce, erase } = await sceneOf(t);
  await produce("ann");
  await hold(TOPIC, 0, "ann", null);
  const { eraser } = replica;
  const eraseAll = eraser.eraseAll.bind(eraser);
  const copyFirst: typeof eraseAll = (ranges) =>
    hold(TOPIC, 0, "ann", null).then(() => eraseAll(ranges));
  t.mock.method(eraser, "eraseAll", copyFirst, { times: 1 });
  await erase(0);
  assert.deepEqual(await read(HELD_TOPIC), ["-", "-"]);
});

test("an erasure by offset covers the held copy of a redriven job whose letter is gone", async (t) => {
  const { replica, stored, read, reject, hold, produce, erase, removeBefore } = await sceneOf(t);
  await produce("ann", "bob");
  await reject(TOPIC, "mail");
  for (const letter of await stored(LETTERS)) {
    await hold(LETTERS, letter.offset, letter.text(), null, [...letter.headers]);
    await hold(LETTERS, letter.offset, `cannot use ${letter.text()}`);
  }
  await removeBefore(LETTERS, 2);
  t.mock.method(replica.log.entries.committed, "removedBatches", async function* () {});
  const held = await read(HELD_TOPIC);
  await erase(0);
  assert.deepEqual(await read(HELD_TOPIC), held.map(withoutAnn));
});

test("an erasure by key covers the held copies in its topic and their errors, even without the original", async (t) => {
  const { replica, client, operator, read, hold, removeBefore } = await sceneOf(t);
  await client.topic("cars", { create: true }).produce({ key: "ann", value: "car" });
  for (const key of ["ann", "anna", "ann"]) await client.topic(TOPIC).produce({ key, value: key });
  await hold(TOPIC, 0, "first", "ann");
  await hold(TOPIC, 0, "error of first");
  await hold(TOPIC, 2, "error of third");
  await hold(TOPIC, 1, "second", "anna");
  await hold(TOPIC, 1, "error of second");
  await hold("cars", 0, "car", "ann");
  await removeBefore(TOPIC, 2);
  t.mock.method(replica.log.entries.committed, "removedBatches", async function* () {});
  const erased = await operator.ask("EraseKey", { key: "ann" });
  assert.deepEqual(erased, { records: 1, deadLetters: 0, removedRecords: 1, incomplete: [] });
  assert.deepEqual(await read(HELD_TOPIC), ["-", "-", "-", "second", "error of second", "car"]);
});

test("an erasure by offset says so if it responds before the copies are erased", async (t) => {
  const { replica, operator, read, reject, produce } = await sceneOf(t);
  await produce("ann");
  await reject(TOPIC, "mail");
  const settled = new Deferred<void>();
  t.mock.method(Consumers.prototype, "settle", () => settled.promise);
  const { eraser } = replica;
  const eraseRecords = eraser.eraseRecords.bind(eraser);
  t.mock.method(eraser, "eraseRecords", async (...all: Parameters<typeof eraseRecords>) => {
    await eraseRecords(...all);
    const after = systemClock.after.bind(systemClock);
    const shortened: typeof after = (ms, run) => after(ms === copiesWaitMsMax ? 1 : ms, run);
    const timers = t.mock.method(systemClock, "after", shortened);
    setImmediate(() => timers.mock.restore());
  });
  const { incomplete = [] } = await operator.ask("EraseRecords", { from: 0 });
  settled.resolve();
  assert.match(incomplete.join(), /still searching for dead letters/);
  await until(async () => (await read(LETTERS)).join() === "-");
});

test("a held copy does not lead to an erasure in a batch that cannot be rewritten", async (t) => {
  const { replica, operator, hold } = await sceneOf(t);
  const batch = encodeBatch([{ key: Buffer.from("ann"), value: null }], { nowMs: 1 });
  const broken = compressed(batch, Buffer.from("no lz4"), BATCH_CODEC.lz4);
  await replica.appends.appendBatch(broken, { to: { topic: TOPIC, partition: 0 } });
  await hold(TOPIC, 0, "copy", "ann");
  const { incomplete } = await operator.ask("EraseKey", { key: "ann" });
  assert.match(incomplete.join(), /offset 0 cannot be read/);
  assert.equal(replica.topicTable.erasures.count, 0);
});
