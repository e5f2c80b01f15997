/** Consumers, transactions, compaction and the archive at work while servers of two versions share a cluster. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client, Consumer } from "../../../src/clients/node/index.ts";
import { RawProducer } from "../../kafka/raw-producer.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { AgentProcess } from "../support/agent.ts";
import { untilArchivedAt } from "../support/archived.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { FREQUENT_ROUNDS, untilCompacted } from "../support/compaction.ts";
import type { Version } from "./upgrade.ts";

const DEAD_LETTERS = "jobs.workers.dead";
/** The coordinator is loading, is not available, or is another server. */
const RETRIABLE = [14, 15, 16];
const NOT_LEADER_OR_FOLLOWER = 6;

/** Call `step` between the replacements of servers. A transaction is open during each of them. */
export class FeatureLoad implements AsyncDisposable {
  readonly #cluster: ClusterProcesses;
  readonly #client: Client;
  /** The values that a reader must find in each topic. */
  readonly #expected = {
    receipts: [] as string[],
    [DEAD_LETTERS]: [] as string[],
    payments: [] as string[],
    stock: [] as string[],
  };
  #consumer: Consumer | undefined;
  #running: Promise<void> | undefined;
  #producer: RawProducer | undefined;
  #steps = 0;

  constructor(cluster: ClusterProcesses) {
    this.#cluster = cluster;
    this.#client = connect(cluster.addresses.join(","));
  }

  async start(): Promise<void> {
    for (const name of ["jobs", "receipts", "payments"]) await this.#client.createTopic(name);
    const settings = { "cleanup.policy": "compact", ...FREQUENT_ROUNDS };
    await this.#client.createTopic("stock", { settings });
    // Errors after which the consumer continues are expected while a server restarts.
    this.#consumer = this.#client.topic("jobs").consumer("workers", { onError: () => undefined });
    this.#running = this.#consumer.run((job) => {
      if (job.text().startsWith("bad")) job.reject("it is bad");
      else job.produce("receipts", { value: job.text() });
    });
    // Prevents an unhandled rejection before `finish` waits.
    this.#running.catch(() => undefined);
  }

  async step(): Promise<void> {
    const step = this.#steps++;
    await Promise.all([this.#work(step), this.#transact(step), this.#compact(step)]);
  }

  /** Ends the work, and compares what each server has. */
  async finish(): Promise<void> {
    await this.#endTransaction(this.#steps - 1);
    await this.#consumer?.close();
    await this.#running;
    for (const at of this.#cluster.addresses.keys()) {
      await using own = this.#cluster.only(at);
      await this.#compare(own);
    }
  }

  /** A version restores the archive that the leaders of both have written. `check` gets the restored server. */
  async assertRestored(
    { main }: Version,
    archive: string,
    dataDir: string,
    check?: (address: string) => Promise<void>,
  ): Promise<void> {
    await untilArchivedAt(this.#cluster.addresses[await this.#cluster.leader()] ?? "");
    const args = [main, "restore", archive, "--data-dir", dataDir];
    execFileSync(process.execPath, args, { env: cleanEnvironment(), stdio: "pipe" });
    await using server = new AgentProcess({ dataDir, main });
    await using client = connect(await server.ready);
    await this.#compare(client);
    await check?.(await server.ready);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#consumer?.close({ timeoutMs: 0 }).catch(() => undefined);
    await this.#client.close();
  }

  async #compare(client: Client): Promise<void> {
    await client.offsets({ consistency: "linearizable" });
    for (const [name, values] of Object.entries(this.#expected)) {
      assert.deepEqual(await valuesIn(client, name), values, name);
    }
  }

  async #work(step: number): Promise<void> {
    const good = `good ${step}`;
    const bad = `bad ${step}`;
    await using producer = this.#client.topic("jobs").producer();
    for (const value of [good, bad]) await producer.send({ key: "one", value });
    this.#expected.receipts.push(good);
    this.#expected[DEAD_LETTERS].push(bad);
    await until(`the dead letter ${bad}`, async () =>
      (await valuesIn(this.#client, DEAD_LETTERS)).find((value) => value === bad),
    );
  }

  async #transact(step: number): Promise<void> {
    await this.#endTransaction(step - 1);
    // A leader of an earlier release resigns if the disk is busy. Like a real client, ask the next one.
    const failure = await until("a leader takes the payment", () =>
      this.#pay(step).then(
        () => null,
        (error: unknown) => {
          const code = Number((error as Partial<assert.AssertionError>).actual);
          return [NOT_LEADER_OR_FOLLOWER, ...RETRIABLE].includes(code) ? undefined : error;
        },
      ),
    );
    assert.ifError(failure);
  }

  /** Sends through a copy of the producer, so that a repetition has the same sequence. */
  async #pay(step: number): Promise<void> {
    using kafka = await this.#leaderConnection();
    this.#producer ??= await RawProducer.start(kafka, "cashier", "payments");
    const copy = this.#producer.on(kafka);
    await copy.send(`payment ${step}`);
    this.#producer = copy;
  }

  /** Commits every second transaction. */
  async #endTransaction(step: number): Promise<void> {
    const producer = this.#producer;
    if (producer === undefined) return;
    const commits = step % 2 === 0;
    const code = await until("the end of the transaction", async () => {
      // The leader can change between two attempts.
      using kafka = await this.#leaderConnection();
      const answer = await producer.on(kafka).end(commits ? "commit" : "abort");
      return RETRIABLE.includes(answer) ? undefined : answer;
    });
    assert.equal(code, 0);
    if (commits) this.#expected.payments.push(`payment ${step}`);
  }

  async #compact(step: number): Promise<void> {
    const values = [`old ${step}`, `new ${step}`];
    await using producer = this.#client.topic("stock").producer();
    for (const value of values) await producer.send({ key: `item ${step}`, value });
    await producer.flush();
    this.#expected.stock.push(`new ${step}`);
    await untilCompacted(this.#client, "stock");
  }

  async #leaderConnection(): Promise<KafkaClient> {
    const leader = await this.#cluster.leader();
    return await KafkaClient.open(this.#cluster.kafkaAddresses.split(",")[leader] ?? "");
  }
}
