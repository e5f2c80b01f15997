/**
 * The outcomes of jobs are stored without a feature level, so 0.6.0 can run in between and drop them. Whatever it does
 * meanwhile, no job may be `finished` unless its handler has succeeded.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { limits, seededRandom } from "../../../src/base/index.ts";
import * as browser from "../../../src/clients/browser/index.ts";
import { connect, ProglogError } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { succeeds } from "../../support/server.ts";
import { AgentProcess } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

const QUEUES = 150;
const RUNS = ["new", "old", "new", "new", "old", "new", "new", "new"];
const ORDERS = ["key", "partition", "none"] as const;
/** Steps are random, so some lack a letter or a dead-letter queue, or collide with a redrive. */
const EXPECTED = ["UNKNOWN_LOG", "INVALID_ARGUMENT", "GROUP_IN_USE"];

/** A topic, and a group with the same name. */
class Queue {
  readonly #name: string;
  readonly #random: ReturnType<typeof seededRandom>;
  readonly #order: (typeof ORDERS)[number];
  readonly #succeeded = new Set<string>();
  #jobs = 0;

  constructor(seed: number) {
    this.#name = `q${seed}`;
    this.#random = seededRandom(seed);
    this.#order = ORDERS[seed % ORDERS.length] ?? "key";
  }

  async change(client: Client, address: string): Promise<void> {
    const name = this.#name;
    const letters = client.topic(`${name}.${name}.dead`);
    const pickLetter = async () => {
      const { lowest, next } = await letters.offsets();
      const from = lowest + this.#below(next - lowest);
      return { from, to: Math.min(next, from + 1) };
    };
    const produceAndWork = () => this.#produce(client).then(() => this.#work(client));
    const steps = [
      produceAndWork,
      () => this.#produce(client),
      () => client.redriveGroup(name).then(() => this.#work(client)),
      async () => {
        await client.changeGroup(name, { redrive: [await pickLetter()] });
        await this.#work(client);
      },
      async () => client.changeGroup(name, { discard: [await pickLetter()] }),
      async () =>
        succeeds([
          "cluster",
          "delete-before",
          String((await pickLetter()).to),
          "--topic",
          `${name}.${name}.dead`,
          "--address",
          address,
        ]),
    ];
    const rareSteps = [
      () => client.truncateTopic(name),
      () => client.deleteTopic(`${name}.${name}.dead`),
      () => client.resetGroup(name, { topic: name, to: "end" }),
    ];
    if (this.#jobs === 0) await produceAndWork();
    for (let left = this.#below(3); left > 0; left--) {
      const choices = this.#below(6) === 0 ? rareSteps : steps;
      await choices[this.#below(choices.length)]?.().catch((error: unknown) => {
        if (!EXPECTED.includes(ProglogError.from(error).code)) throw error;
      });
    }
  }

  async check(client: Client, counts: Record<string, number>): Promise<void> {
    for (let offset = 0; offset < this.#jobs; offset++) {
      const { state } = await client.topic(this.#name).jobState(this.#name, { offset });
      counts[state] = (counts[state] ?? 0) + 1;
      if (state === "unknown") continue;
      assert.equal(
        state === "finished",
        this.#succeeded.has(String(offset)),
        `${this.#name}: ${offset} is ${state}`,
      );
    }
  }

  async #produce(client: Client): Promise<void> {
    for (let left = 5; left > 0; left--) {
      await client
        .topic(this.#name, { create: true })
        .produce({ key: `k${this.#below(3)}`, value: String(this.#jobs++) });
    }
  }

  async #work(client: Client): Promise<void> {
    const options = { order: this.#order, attempts: 1, follow: false, onError: () => undefined };
    await client
      .topic(this.#name)
      .consumer(this.#name, options)
      .run((record) => {
        if (this.#below(2) === 0) throw new Error("failed");
        this.#succeeded.add(record.text());
      });
  }

  #below(count: number): number {
    return this.#random.u32() % Math.max(1, count);
  }
}

test("a rollback to 0.6.0 can make outcomes unknown, but never wrong", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.6.0");
  const options = { dataDir: join(folder, "data"), flags: ["--fsync", "relaxed"] };
  const queues = Array.from({ length: QUEUES }, (_, seed) => new Queue(seed));
  const counts: Record<string, number> = {};
  for (const release of RUNS) {
    await using server = new AgentProcess(release === "old" ? { ...options, main } : options);
    await using client = connect(await server.ready);
    for (let at = 0; at < QUEUES; at += 30) {
      await Promise.all(
        queues.slice(at, at + 30).map(async (queue) => {
          await queue.change(client, await server.ready);
          if (release === "new") await queue.check(client, counts);
        }),
      );
    }
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0);
  }
  t.diagnostic(JSON.stringify(counts));
  for (const state of ["finished", "dead", "unknown"]) {
    assert.ok((counts[state] ?? 0) > QUEUES, state);
  }
});

test("0.7.0 opens a log that this version has restored, and ignores receipts", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.7.0");
  const backup = join(folder, "backup");
  const dataDir = join(folder, "restored");
  const rolled = join(folder, "rolled");
  await using original = new AgentProcess({ dataDir: join(folder, "data") });
  await using producer = connect(await original.ready);
  const job = await producer.topic("jobs", { create: true }).produce({ value: "job" });
  assert.ok(job.receipt);
  await succeeds(["backup", backup, "--address", await original.ready]);
  for (const to of [dataDir, rolled]) await succeeds(["restore", backup, "--data-dir", to]);
  // The second run rolls a segment, so that the third reads a `.side` file with a lineage.
  for (const release of [{ dataDir, main }, { dataDir: rolled }, { dataDir: rolled, main }]) {
    await using server = new AgentProcess({
      flags: ["--segment-bytes", "65536"],
      ...release,
    });
    await using client = connect(await server.ready);
    await client
      .topic("jobs")
      .consumer("g", { follow: false })
      .run(() => undefined);
    for (const each of [client, browser.connect(`http://${await server.ready}`)]) {
      assert.equal((await each.topic("jobs").jobState("g", job)).state, "finished");
      assert.equal((await each.topic("jobs").waitForJob("g", job)).state, "finished");
      if (release.main === undefined) await client.produce({ value: "x".repeat(70_000) });
    }
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0);
  }
});

test("0.7.0 rejects job ids, ignores progress, and cannot name delayed jobs", async (t) => {
  const folder = makeFolder(t);
  const { main } = installRelease(folder, "0.7.0");
  await using server = new AgentProcess({ dataDir: join(folder, "data"), main });
  await using node = connect(await server.ready);
  const web = browser.connect(`http://${await server.ready}`);
  const upgrade = /jobId .*newer than 0\.7\.0/;
  const job = { value: "job" };
  for (const [name, client] of Object.entries({ node, web })) {
    await client.createTopic(name);
    const jobs = client.topic(name) as browser.HttpLog;
    for (const others of [{}, { delayMs: 0 }, { dedupeId: "a" }]) {
      await assert.rejects(jobs.produce(job, { jobId: "a", ...others }), upgrade);
    }
    const result = await jobs.produce(job, { dedupeId: "a" });
    assert.deepEqual(await jobs.waitForJob("g", result), { state: "unknown" });
    await assert.rejects(jobs.jobState("g", { jobId: "a" }), upgrade);
    await assert.rejects(jobs.waitForJob("g", { jobId: "a" }), upgrade);
    await assert.rejects(jobs.cancelJob("g", { offset: 0 }), { code: "UNKNOWN_METHOD" });
    await jobs.consumer("g", { follow: false }).run(async (record) => {
      record.progress(1);
      await sleep(2 * limits.jobProgressMs);
    });
    assert.equal((await jobs.jobState("g", { offset: 0 })).state, "finished");
    const chaining = jobs.consumer("h").run((record) => record.produce(name, job, { jobId: "b" }));
    await assert.rejects(chaining, upgrade);
    assert.equal((await jobs.offsets()).next, 1);
  }
});
