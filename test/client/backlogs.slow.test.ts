/** Backlog limits and full disks, through the ports of real servers. */
import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import * as browser from "../../src/clients/browser/index.ts";
import { connect, type ProglogError } from "../../src/clients/node/index.ts";
import { realDisk } from "../../src/storage/log/index.ts";
import { PATIENT, startCluster, until } from "../support/cluster.ts";
import { commitOffsets } from "../support/consumer-groups.ts";
import { hearing } from "../support/heard.ts";
import { startServer, succeeds } from "../support/server.ts";

const LIMITED = { settings: { "backlog.bytes.max": "10000" } };
const NO_RETRY = { retry: { attemptsMax: 1 } };
const KAFKA = { fsync: "relaxed", kafkaPort: "auto" } as const;
const LARGE = { value: "x".repeat(11_000) };
const OVER = { code: "RESOURCE_EXHAUSTED", message: /the group "mailer".*backlog\.bytes\.max/ };

function kafkaOf(address = "") {
  return new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
}

test("every server rejects the limited topic and accepts the others, also under the next leader", async (t) => {
  const cluster = await startCluster(t, 3, {
    settings: { fsync: "relaxed" },
    optionsFor: () => ({ timing: PATIENT }),
  });
  const first = await cluster.untilLed();
  await using client = connect(first.rpcAddress);
  await client.createTopic("mails", LIMITED);
  await client.createTopic("clicks");
  await client
    .topic("mails")
    .consumer("mailer", { follow: false })
    .run(() => undefined);
  await client.topic("mails").produce(LARGE);
  await cluster.lead(cluster.agents.find((each) => each !== first) ?? assert.fail());
  await client.describeGroup("mailer");
  await cluster.untilEven();
  for (const { rpcAddress } of cluster.agents) {
    await using node = connect(rpcAddress, NO_RETRY);
    for (const each of [node, browser.connect(`http://${rpcAddress}`, NO_RETRY.retry)]) {
      await Promise.all([
        assert.rejects(each.topic("mails").produce({ value: "a" }), OVER),
        each.topic("clicks").produce({ value: "a" }),
      ]);
    }
  }
});

test("a pipeline runs each handler once through a limited topic, and drops an erased record's outputs", async (t) => {
  const agent = await startServer(t, { fsync: "relaxed" });
  await using client = connect(agent.rpcAddress);
  await client.createTopic("campaigns");
  await client.createTopic("mails", LIMITED);
  const mails = client.topic("mails");
  await mails.consumer("mailer", { follow: false }).run(() => undefined);
  await mails.produce(LARGE);
  const values = ["0", "1", "2", "3", "4", "5"];
  await client.produceAll([
    { topic: "campaigns", records: values.map((value) => ({ key: value, value })) },
  ]);
  const runs: string[] = [];
  const errors = new Set<string>();
  const onError = (error: unknown) => errors.add(`${(error as ProglogError).details["reason"]}`);
  const expanding = client
    .topic("campaigns")
    .consumer("expander", { attempts: 1, follow: false, onError })
    .run((record) => {
      runs.push(record.text());
      record.produce("mails", { value: record.text().padEnd(6_000) });
    });
  await until(() => errors.size > 0);
  const waiting = async () => (await client.groups().next()).value?.waitingLanes;
  await until(async () => (await waiting()) === values.length);
  const described = await succeeds([
    "group",
    "describe",
    "expander",
    "--address",
    agent.rpcAddress,
  ]);
  assert.match(described, /0 +5 +waiting +0/);
  await succeeds([
    "cluster",
    "erase",
    "--topic",
    "campaigns",
    "--key",
    "2",
    "--address",
    agent.rpcAddress,
  ]);
  const sent: string[] = [];
  await using mailer = mails.consumer("mailer");
  void mailer.run((record) => void sent.push(record.text().charAt(0)));
  await expanding;
  await until(() => sent.includes("5"));
  assert.deepEqual([runs, sent.join(""), [...errors]], [values, "x01345", ["no-room"]]);
});

test("cancellations, duplicates and schedules succeed beside rejected records of the same client", async (t) => {
  const agent = await startServer(t, { fsync: "relaxed" });
  await using client = connect(agent.rpcAddress, { retry: { attemptsMax: 2 } });
  await client.createTopic("mails", LIMITED);
  await client.createGroup("mailer", { topic: "mails" });
  const mails = client.topic("mails");
  const delayMs = 3_600_000;
  await mails.produce({ value: "a" }, { id: "reminder", delayMs });
  await mails.produce(LARGE, { dedupeId: "old" });
  const [{ duplicate }] = await Promise.all([
    mails.produce(LARGE, { dedupeId: "old" }),
    assert.rejects(mails.produce({ value: "b" }, { dedupeId: "new" }), OVER),
    assert.rejects(mails.produce({ value: "c" }, { id: "reminder", delayMs }), OVER),
    mails.cancel("reminder"),
    assert.rejects(mails.produce({ value: "d" }, { delayMs }), OVER),
    mails.produce({ value: "e" }, { id: "digest", cron: "0 9 * * *" }),
  ]);
  assert.deepEqual([duplicate, await mails.pending("reminder")], [true, undefined]);
});

test("tiny postponed jobs do not count with the size of the finished jobs after them", async (t) => {
  const agent = await startServer(t, { fsync: "relaxed" });
  await using client = connect(agent.rpcAddress, NO_RETRY);
  await client.createTopic("mails", LIMITED);
  const mails = client.topic("mails");
  const records = Array.from({ length: 50 }, () => ({ value: "later" }));
  await client.produceAll([{ topic: "mails", records }]);
  let postponed = 0;
  await using worker = mails.consumer("mailer");
  void worker.run((record) => {
    if (record.text() !== "later") return;
    record.postpone(3_600_000);
    postponed += 1;
  });
  await until(() => postponed === records.length);
  for (let count = 0; count < 20; count++) {
    await mails.waitForJob("mailer", await mails.produce({ value: "x".repeat(5_000) }));
  }
  assert.equal((await client.describeGroup("mailer")).lagRecords, records.length);
});

test("a Kafka producer retries until a Kafka group has caught up", async (t) => {
  const heard = hearing();
  const agent = await startServer(t, KAFKA, { observer: heard.observer });
  await using client = connect(agent.rpcAddress, NO_RETRY);
  await client.createTopic("mails", LIMITED);
  const commit = (offset: number) =>
    commitOffsets(agent.kafkaAddress ?? "", "mailer", { topic: "mails", committed: [offset] });
  await commit(0);
  const producer = kafkaOf(agent.kafkaAddress).producer({ idempotent: true });
  await producer.connect();
  await producer.send({ topic: "mails", messages: [LARGE] });
  const sending = producer.send({ topic: "mails", messages: [{ value: "a" }] });
  assert.equal((await heard.told("limit.reached")).fields["limit"], "backlog_bytes");
  await commit(1);
  assert.equal((await sending)[0]?.baseOffset, "1");
  await producer.disconnect();
});

test("a transaction can end above the limit, and its aborted records do not block the topic", async (t) => {
  const agent = await startServer(t, KAFKA);
  await using client = connect(agent.rpcAddress, NO_RETRY);
  await client.createTopic("mails", LIMITED);
  await commitOffsets(agent.kafkaAddress ?? "", "mailer", { topic: "mails", committed: [0] });
  const producer = kafkaOf(agent.kafkaAddress).producer({ transactionalId: "t", idempotent: true });
  await producer.connect();
  for (const end of ["abort", "commit"] as const) {
    const transaction = await producer.transaction();
    await transaction.send({ topic: "mails", messages: [LARGE] });
    await assert.rejects(client.topic("mails").produce({ value: "a" }), OVER);
    await transaction[end]();
  }
  await producer.disconnect();
});

test("the disk warning names the largest hold first, and its advice works without room for progress", async (t) => {
  let freeBytes = 2 ** 40;
  const disk = { ...realDisk, free: () => Promise.resolve(freeBytes) };
  const agent = await startServer(t, KAFKA, { disk });
  await using client = connect(agent.rpcAddress);
  for (const [topic, group, count] of [
    ["trials", "reminder", 1],
    ["uploads", "thumbnailer", 6],
  ] as const) {
    await client.createTopic(topic, { retention: { ms: 1, keepUnfinished: true } });
    await commitOffsets(agent.kafkaAddress ?? "", group, { topic, committed: [0] });
    for (let at = 0; at < count; at++) {
      await client.topic(topic).produce({ value: "x".repeat(900_000) });
    }
  }
  freeBytes = (await client.status()).disk.reserveBytes / 8;
  const warning = async () =>
    (await client.status()).warnings.find(({ code }) => code === "disk-full");
  await until(async () => (await warning()) !== undefined);
  const { message, advice } = (await warning()) ?? assert.fail();
  assert.match(message, /uploads keeps about 6 MiB for the group thumbnailer.*the group reminder/);
  assert.match(advice, /^Run the consumers of the group thumbnailer/);
  const cli = (...args: string[]) => succeeds(["group", ...args, "--address", agent.rpcAddress]);
  await cli("reset", "thumbnailer", "--topic", "uploads", "--to", "end");
  await cli("delete", "reminder");
  await until(async () => (await warning())?.message.includes("thumbnailer") === false);
});

test("if dead letters fill the disk, their source topic stops first, until they are discarded", async (t) => {
  let freeBytes = 2 ** 40;
  const disk = { ...realDisk, free: () => Promise.resolve(freeBytes) };
  const agent = await startServer(t, { fsync: "relaxed" }, { disk });
  await using client = connect(agent.rpcAddress, NO_RETRY);
  for (const topic of ["mails", "orders"]) {
    await client.createTopic(topic, { retention: { keepUnfinished: true } });
  }
  const mails = client.topic("mails");
  for (let at = 0; at < 6; at++) await mails.produce({ value: "x".repeat(900_000) });
  await mails
    .consumer("mailer", { attempts: 1, follow: false, onError: () => undefined })
    .run(() => assert.fail());
  const cli = (...args: string[]) => succeeds([...args, "--address", agent.rpcAddress]);
  await cli("topic", "truncate", "mails");
  freeBytes = 1.5 * (await client.status()).disk.reserveBytes;
  const warns = async () =>
    (await client.status()).warnings.some(({ code }) => code === "kept-records");
  await until(warns);
  await assert.rejects(mails.produce({ value: "a" }), /"mails.mailer.dead" keeps .* dead letters/);
  await client.topic("orders").produce({ value: "a" });
  await cli("group", "discard", "mailer", "--all");
  await until(async () => !(await warns()));
  await mails.produce({ value: "a" });
});
