/**
 * The outcomes of jobs are stored without a feature level, so 0.6.0 can run in between and drop them. Whatever it does
 * meanwhile, no job may be `finished` unless its handler has succeeded. A restore must keep the ids of jobs too.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { seededRandom } from "../../../src/base/index.ts";
import * as browser from "../../../src/clients/browser/index.ts";
import { connect, ProglogError } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { succeeds } from "../../support/server.ts";
import { AgentProcess } from "../support/agent.ts";
import { installRelease } from "./upgrade.ts";

const QUEUES = 150;
/** The old release creates the log, because a redrive would raise the level of a new one. */
const RUNS = ["old", "new", "old", "new", "new", "old", "new", "new", "new"];
const ORDERS = ["key", "partition", "none"] as const;
/** Steps are random, so some lack a letter or a dead-letter queue, or collide with a redrive. */
const EXPECTED = ["UNKNOWN_LOG", "INVALID_ARGUMENT", "GROUP_IN_USE"];
const RECORD = { value: "job" };
const LATER = { delayMs: 3_600_000 };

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

test("a restore keeps the ids in its backup, and mistakes no lost job for a new one", async (t) => {
  const folder = makeFolder(t);
  const backup = join(folder, "backup");
  const dataDir = join(folder, "restored");
  await using original = new AgentProcess({ dataDir: join(folder, "data") });
  await using before = connect(await original.ready);
  const addThree = (jobs: ReturnType<typeof before.topic>, id: string) =>
    Promise.all([
      jobs.produce(RECORD, { jobId: id }),
      jobs.produce(RECORD, { jobId: `later ${id}`, ...LATER }),
      jobs.produce(RECORD, { id, dedupeId: id, ...LATER }),
    ]);
  const kept = await addThree(before.topic("jobs", { create: true }), "kept");
  await succeeds(["backup", backup, "--address", await original.ready]);
  const lost = await addThree(before.topic("jobs"), "lost");
  await succeeds(["restore", backup, "--data-dir", dataDir]);
  await using restored = new AgentProcess({ dataDir });
  await using after = connect(await restored.ready);
  const jobs = after.topic("jobs");
  assert.deepEqual(
    await addThree(jobs, "kept"),
    kept.map((job) => ({ ...job, duplicate: true })),
  );
  for (const { duplicate } of await addThree(jobs, "lost")) assert.equal(duplicate, false);
  for (const job of kept) assert.equal((await jobs.jobState("g", job)).state, "waiting");
  for (const job of lost) assert.equal((await jobs.jobState("g", job)).state, "unknown");
});
