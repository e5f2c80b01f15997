/** Ordinary calls that must neither run a record early nor delete the server's own state. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { isInternalTopic } from "../../src/base/index.ts";
import { connect as connectHttp } from "../../src/clients/browser/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { runCli } from "../support/server.ts";

const DAY_MS = 86_400_000;
const value = "mail";

test("traps of the clients", async (t) => {
  const cluster = await startCluster(t, 1, { settings: { fsync: "relaxed" } });
  const { rpcAddress } = await cluster.untilLed();
  await using client = connect(rpcAddress);
  const page = connectHttp(`http://${rpcAddress}`);
  const topicsOf = async (name: string) => {
    await client.createTopic(name);
    const all = { partition: "all" } as const;
    return [
      client.topic(name),
      client.topic(name, all),
      page.topic(name),
      page.topic(name, all),
    ] as const;
  };
  const endOf = async (name: string) => (await client.topic(name).offsets()).next;

  await t.test("a delay that is misspelt or in the wrong argument is refused", async () => {
    const topics = await topicsOf("early");
    const [own, , ofPage, wholeOfPage] = topics;
    await using producer = own.producer();
    await using typed = own.typed().producer();
    const delay = { delayMs: DAY_MS } as object;
    const options: object[] = [
      { delay: 1 },
      { delay_ms: 1 },
      { delayMS: 1 },
      { dealyMs: 1 },
      { deley: 1 },
      { runAt: new Date() },
    ];
    const fields: object[] = [delay, { delay: 1 }, { at: Date.now() + DAY_MS }, { cron: "@daily" }];
    const calls = [
      ...topics.flatMap((topic) => [
        ...options.map((each) => () => topic.produce({ value }, each)),
        ...fields.map((each) => () => topic.produce({ value, ...each })),
      ]),
      () => own.typed().produce(value, { delay: 1 } as object),
      () => own.typed().toRecord(value, delay),
      () => typed.send(value, delay),
      () => producer.send({ value }, delay),
      () => producer.send({ value, ...delay }),
      () => client.produceAll([{ topic: "early", records: [{ value }] }], delay),
      () => client.produceAll([{ topic: "early", records: [{ value }], ...delay }]),
      () => client.produceAll([{ topic: "early", records: [{ value, ...delay }] }]),
      () => ofPage.produceAll([{ value }], delay),
      () => wholeOfPage.produceAll([{ value }], delay),
    ];
    for (const call of calls) {
      const refusal = { code: "INVALID_ARGUMENT", message: /delayMs/ };
      await assert.rejects(async () => call(), refusal, String(call));
    }
    const at = Math.floor((Date.now() + DAY_MS) / 1000);
    for (const topic of topics) {
      await assert.rejects(topic.produce({ value }, { at }), /in seconds/);
    }
    assert.equal(await endOf("early"), 0);
  });

  await t.test("an undefined delay is no delay", async () => {
    const topics = await topicsOf("now");
    for (const topic of topics) {
      const answer = await topic.produce({ value }, { delayMs: undefined });
      assert.deepEqual([answer.id, answer.duplicate, "offset" in answer], ["", false, true]);
      assert.ok(answer.at instanceof Date);
    }
    assert.equal(await endOf("now"), topics.length);
  });

  await t.test("options may inherit their delay", async () => {
    const inherited = Object.create({ delayMs: DAY_MS }) as { delayMs: number };
    const topics = await topicsOf("inherited");
    for (const topic of topics) await topic.produce({ value }, inherited);
    assert.equal((await client.delayed("inherited")).count, topics.length);
  });

  await t.test("an id without a delay replaces the pending record", async () => {
    const topics = await topicsOf("reminders");
    for (const [at, topic] of topics.entries()) {
      await topic.produce({ value }, { id: "bill", delayMs: DAY_MS });
      await assert.rejects(topic.produce({ value }, { id: "bill", delay: 1 } as object), /delayMs/);
      await topic.produce({ value }, { id: "bill" });
      await until(async () => (await endOf("reminders")) === at + 1, "it is not released");
      assert.equal((await client.delayed("reminders")).count, 0);
    }
  });

  await t.test("an ambiguous abbreviation of a time zone is rejected", async () => {
    for (const topic of await topicsOf("zones")) {
      const schedule = (timeZone: string) =>
        topic.produce({ value }, { id: "daily", cron: "@daily", timeZone });
      for (const timeZone of ["UTC", "CET", "Europe/London"]) await schedule(timeZone);
      for (const timeZone of ["BST", "est"]) await assert.rejects(schedule(timeZone), /ambiguous/);
    }
  });

  await t.test("the command line prints the time of a delayed record in JSON", async () => {
    await client.createTopic("lines");
    const line = `produce lines --value a --delay 1d --json --address ${rpcAddress}`;
    const { at } = JSON.parse((await runCli(line.split(" "))).stdout) as { at: string };
    assert.equal(Date.parse(at), (await client.delayed("lines")).records[0]?.atMs);
  });

  await t.test("an intact internal topic is deleted only with force", async () => {
    await client
      .topic("now")
      .consumer("billing", { follow: false })
      .run(() => undefined);
    const internal: string[] = [];
    for await (const topic of client.topics()) {
      if (isInternalTopic(topic)) internal.push(topic.name);
    }
    assert.ok(internal.length >= 2);
    for (const name of internal) {
      for (const each of [client, page]) {
        await assert.rejects(each.deleteTopic(name), /force: true/);
      }
    }
    assert.equal((await client.delayed("lines")).count, 1);
    for (const name of internal) await page.deleteTopic(name, { force: true });
    assert.equal((await client.delayed("lines")).count, 0);
  });
});
