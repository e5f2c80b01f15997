/** Delays, schedules, schemas and tiering at work while servers of two versions share a cluster. */
import assert from "node:assert/strict";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client, ScheduleOptions } from "../../../src/clients/node/index.ts";
import { Ledger } from "../../schemas/ledger.ts";
import { RegistryApi } from "../../schemas/registry-api.ts";
import { valuesIn } from "../../support/stored-state.ts";
import { until } from "../kafka/tools/until.ts";
import { tieringAt } from "../support/archived.ts";
import type { ClusterProcesses } from "../support/cluster.ts";
import { retryOnRelease } from "./upgrade.ts";

/** The least that is allowed with the segments of `startReleased`. */
export const LOCAL_BYTES: number = 512 * 1_024;
const DOCUMENT_BYTES = 32 * 1_024;
const DOCUMENTS_PER_STEP = 8;
const MINUTE_MS = 60_000;
const LATER = { delayMs: 60 * MINUTE_MS };

/** Call `step` between the replacements of servers. A delayed record is pending during each of them. */
export class Level5Load implements AsyncDisposable {
  readonly #cluster: ClusterProcesses;
  readonly #client: Client;
  readonly #violations: string[] = [];
  readonly #ledger = new Ledger((message) => this.#violations.push(message));
  /** The values that a reader must find in each topic. */
  readonly #expected = { reminders: [] as string[], documents: [] as (string | null)[] };
  #steps = 0;

  constructor(cluster: ClusterProcesses) {
    this.#cluster = cluster;
    this.#client = connect(cluster.addresses.join(","));
  }

  async start(): Promise<void> {
    for (const name of ["reminders", "reports", "documents"]) await this.#client.createTopic(name);
    await this.#client.createTopic("expiring", { settings: { "retention.ms": "1000" } });
    // The leader may not know the versions of all servers yet.
    await until("the schedule is accepted", () =>
      this.#client.topic("reports").produce({ value: "report" }, { id: "all", cron: "* * * * *" }),
    );
  }

  async step(): Promise<void> {
    const step = this.#steps++;
    await Promise.all([this.#delay(step), this.#register(step), this.#store(step)]);
  }

  /** Compares what each server has. Each must have needed the archive for that. */
  async compareServers(): Promise<void> {
    for (const address of this.#cluster.addresses) {
      await until(`${address} has evicted the first documents`, async () => {
        return (await tieringAt(address)).coldBytes > LOCAL_BYTES || undefined;
      });
      await this.compare(address);
      const { fetches, lostSegments } = await tieringAt(address);
      assert.deepEqual([fetches > 0, lostSegments], [true, 0]);
    }
  }

  async compare(address: string): Promise<void> {
    await using client = connect(`ipv4:${address}`);
    await client.offsets({ consistency: "linearizable" });
    for (const [name, values] of Object.entries(this.#expected)) {
      assert.deepEqual(await valuesIn(client, name), values, `${name} at ${address}`);
    }
    await this.#ledger.compare(new RegistryApi(address));
    assert.deepEqual(this.#violations, []);
    for (const name of ["reminders", "reports"]) {
      const { count } = await retryOnRelease(this.#cluster, () => client.delayed(name));
      assert.equal(count, 1, name);
    }
    const minutes: number[] = [];
    for await (const { timestampMs } of client.topic("reports").records()) {
      minutes.push(Math.floor(timestampMs / MINUTE_MS));
    }
    assert.deepEqual(minutes, [...new Set(minutes)], "no occurrence is repeated");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#client.close();
  }

  /** Replaces the pending record of the last step by one that is due. The first `dedupeId` stays known. */
  async #delay(step: number): Promise<void> {
    const reminders = this.#client.topic("reminders");
    const value = `reminder ${step}`;
    const produce = (options: ScheduleOptions) =>
      retryOnRelease(this.#cluster, () => reminders.produce({ value }, options));
    const once = await produce({ ...LATER, id: "0", dedupeId: "first" });
    // In the first step, a retry can be a duplicate too. The count shows that the record is stored.
    assert.ok(once.duplicate || step === 0);
    const pending = await retryOnRelease(this.#cluster, () => this.#client.delayed("reminders"));
    assert.equal(pending.count, 1);
    await produce({ delayMs: 100, id: `${step}`, dedupeId: `due ${step}` });
    await produce({ ...LATER, id: `${step + 1}`, dedupeId: `later ${step}` });
    this.#expected.reminders.push(value);
    await until(`${value} is released`, async () =>
      (await valuesIn(this.#client, "reminders")).find((each) => each === value),
    );
  }

  async #register(step: number): Promise<void> {
    const { addresses } = this.#cluster;
    const apiAt = (at: number) => new RegistryApi(addresses[at % addresses.length] ?? "");
    const before = this.#ledger.acknowledged;
    await until("a schema is registered", async () => {
      await this.#ledger.register(apiAt(step), apiAt(step + 1));
      return this.#ledger.acknowledged > before || undefined;
    });
  }

  /** Documents lie between records that expire. One of those that are two steps old is erased. */
  async #store(step: number): Promise<void> {
    const { documents } = this.#expected;
    await using producer = this.#client.producer();
    for (let left = DOCUMENTS_PER_STEP; left > 0; left--) {
      const value = `document ${documents.length} `.padEnd(DOCUMENT_BYTES, ".");
      await producer.send({ value: ".".repeat(DOCUMENT_BYTES) }, { topic: "expiring" });
      await (
        await producer.send({ value }, { topic: "documents" })
      ).ack;
      documents.push(value);
    }
    if (step < 2) return;
    const erased = (step - 2) * DOCUMENTS_PER_STEP;
    await using operator = new ClusterClient(this.#cluster.addresses.join(","));
    const range = { log: "documents", partition: 0, from: erased, to: erased + 1 };
    await until(`document ${erased} is erased`, () => operator.ask("EraseRecords", range));
    documents[erased] = null;
  }
}
