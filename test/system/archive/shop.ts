/** The load of the archive's proofs: producers, a consumer with outputs, a Kafka group, and an operator who deletes. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { until } from "../kafka/tools/until.ts";
import { digestOf, groupsOf } from "./contents.ts";
import type { Contents } from "./contents.ts";

const ORDER_PARTITIONS = 4;
const ROUND_RECORDS = 40;
const ROUND_PAUSE_MS = 20;
/** The records of `clicks` and `default` that a deletion leaves. */
const KEPT_RECORDS = 200;
const FRESH = { consistency: "linearizable" } as const;
const DELIVERY = { deliveryTimeoutMs: 120_000 };

/** The flags that its servers need. Small segments give many packs, and much to reclaim. */
export const SHOP_FLAGS: readonly string[] = [
  ...["--segment-bytes", "256KiB"],
  ...["--kafka-group-delay", "0"],
];

/** Both groups read `orders`. The consumer `billing` appends one invoice for each order. */
export class Shop implements AsyncDisposable {
  rounds = 0;
  deletions = 0;
  /** The digest of each acknowledged record, by `topic/partition` and offset. */
  readonly #acknowledged = new Map<string, string[]>();
  readonly #client: Client;
  readonly #address: string;
  readonly #ending = new AbortController();
  #running: Promise<unknown> = Promise.resolve();

  private constructor(address: string) {
    this.#address = address;
    this.#client = connect(address);
  }

  static async open(address: string, kafkaAddresses: string): Promise<Shop> {
    const shop = new Shop(address);
    const client = shop.#client;
    const retention = { ms: 86_400_000 };
    await client.createTopic("orders", { partitions: ORDER_PARTITIONS, retention });
    for (const name of ["invoices", "clicks"]) await client.createTopic(name);
    const { signal } = shop.#ending;
    shop.#running = Promise.all([
      shop.#produce(),
      shop.#delete(),
      bill(client, { closeSignal: signal }),
      report(kafkaAddresses, () => signal.aborted, new Map()),
    ]);
    // `progress` and `stop` report a failure.
    shop.#running.catch(() => undefined);
    return shop;
  }

  /** The offset after the last acknowledged record of each partition. */
  get ends(): ReadonlyMap<string, number> {
    return new Map([...this.#acknowledged].map(([name, { length }]) => [name, length]));
  }

  /** Resolves after more appends, a deletion, and commits of both groups. */
  async progress(rounds: number): Promise<void> {
    const sums = async (): Promise<number[]> => {
      const groups = await groupsOf(this.#address);
      return ["billing", "reports"].map((name) =>
        Object.values(groups[name] ?? {}).reduce((sum: number, each) => sum + (each ?? 0), 0),
      );
    };
    const goal = this.rounds + rounds;
    const deletions = this.deletions;
    const before = await until("the groups", sums);
    const made = until("progress of the load", async () => {
      if (this.rounds < goal || this.deletions === deletions) return undefined;
      return (await sums()).every((sum, at) => sum > (before[at] ?? 0)) || undefined;
    });
    await Promise.race([made, this.#running]);
  }

  /** Ends the load, without finishing the work of the groups. */
  async stop(): Promise<void> {
    this.#ending.abort();
    await this.#running;
  }

  /**
   * Checks a log that was restored while the load ran. It has at least `ends`, and each record is the one that was
   * acknowledged with its offset. Call it after `stop`. Returns the number of compared records.
   */
  assertPart({ partitions }: Contents, ends: ReadonlyMap<string, number>): number {
    let count = 0;
    for (const [name, digests] of this.#acknowledged) {
      const { lowest, next, records } = partitions[name] ?? assert.fail(`${name} is missing`);
      assert.ok(next >= (ends.get(name) ?? 0), `${name} ends at ${next}, too early`);
      for (const [at, record] of records.entries()) {
        const fields = record.split(" ");
        const wanted = [name, String(lowest + at), digests[lowest + at]];
        assert.deepEqual([name, fields[0], fields.at(-1)], wanted);
      }
      count += records.length;
    }
    return count;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#ending.abort();
    await Promise.race([this.#running.catch(() => undefined), sleep(10_000, 0, { ref: false })]);
    await this.#client.close();
  }

  async #produce(): Promise<void> {
    await using plain = this.#client.producer({ name: "shop", ...DELIVERY });
    await using compressed = this.#client.producer({ compression: "lz4", ...DELIVERY });
    for (let number = 0; !this.#ending.signal.aborted; this.rounds++) {
      const acks: Promise<void>[] = [];
      for (let count = 0; count < ROUND_RECORDS; count++, number++) {
        const topic = ["orders", "clicks", "clicks", "default"][number % 4] ?? "";
        const partition = topic === "orders" ? (number >> 2) % ORDER_PARTITIONS : 0;
        const value = `${topic} ${number} ${digestOf(String(number)).repeat(number % 9)}`;
        const producer = topic === "clicks" ? compressed : plain;
        const { ack } = await producer.send(
          { key: `k${number % 97}`, value },
          { topic, partition },
        );
        acks.push(ack.then(({ offset }) => this.#note(`${topic}/${partition}`, offset, value)));
      }
      await Promise.all([...acks, sleep(ROUND_PAUSE_MS)]);
    }
  }

  #note(partition: string, offset: number, value: string): void {
    const digests = this.#acknowledged.get(partition) ?? [];
    this.#acknowledged.set(partition, digests);
    digests[offset] = digestOf(value);
  }

  /** Commands are not retried by the client, and a leader may be killed during each. */
  async #delete(): Promise<void> {
    await using operator = new ClusterClient(this.#address);
    while (!this.#ending.signal.aborted) {
      await until("a round of deletions", async () => {
        const name = `scratch-${this.deletions % 3}`;
        if ((await this.#client.createTopic(name, { ifMissing: true })).created) {
          await this.#client.topic(name).produce({ value: "x".repeat(20_000) });
        } else {
          await this.#client.deleteTopic(name);
        }
        for (const log of ["clicks", "default"]) {
          const offset = (this.ends.get(`${log}/0`) ?? 0) - KEPT_RECORDS;
          if (offset > 0) await operator.ask("DeleteBefore", { log, offset });
        }
        return true;
      });
      this.deletions++;
      await sleep(10 * ROUND_PAUSE_MS);
    }
  }
}

function bill(
  client: Client,
  options: { readonly closeSignal: AbortSignal } | { readonly follow: false },
  handled: (place: string) => void = () => undefined,
): Promise<void> {
  // The leases of a lost cluster are in its archive, and must end soon.
  const settings = { leaseMs: 2_000, attempts: Infinity, onError: () => undefined, ...options };
  return client
    .topic("orders")
    .consumer("billing", settings)
    .run((record) => {
      const { partition, offset } = record;
      handled(`${partition} ${offset}`);
      record.produce("invoices", { value: `${partition} ${offset}` });
    });
}

/** A member of the Kafka group. Notes the first offset that it gets of each partition. */
async function report(
  addresses: string,
  isDone: () => boolean,
  firsts: Map<number, number>,
): Promise<void> {
  const { Kafka, logLevel } = kafkajs;
  const retry = { retries: 50, maxRetryTime: 500 };
  const kafka = new Kafka({ brokers: addresses.split(","), logLevel: logLevel.NOTHING, retry });
  const timing = { sessionTimeout: 6_000, heartbeatInterval: 500, maxWaitTimeInMs: 100 };
  const consumer = kafka.consumer({ groupId: "reports", retry, ...timing });
  await consumer.connect();
  try {
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({
      eachMessage: ({ partition, message }) => {
        if (!firsts.has(partition)) firsts.set(partition, Number(message.offset));
        return Promise.resolve();
      },
    });
    while (!isDone()) await sleep(ROUND_PAUSE_MS);
  } finally {
    await consumer.disconnect();
  }
}

/**
 * Continues both groups in a restored cluster with these contents. The Kafka group begins at its commits. The consumer
 * gets exactly the orders without an invoice, which shows that both are of one point in time.
 */
export async function assertGroupsResume(
  address: string,
  kafkaAddresses: string,
  restored: Contents,
): Promise<void> {
  await using client = connect(address);
  const invoices = async (): Promise<string[]> => {
    const found: string[] = [];
    for await (const record of client.topic("invoices").records(FRESH)) found.push(record.text());
    return found.toSorted();
  };
  const billed = new Set(await invoices());
  assert.ok(billed.size > 0);
  const orders: string[] = [];
  const commits = new Map<number, number>();
  for (let partition = 0; partition < ORDER_PARTITIONS; partition++) {
    const { offset } = await client.topic("orders", { partition }).produce({ value: "new" });
    assert.equal(offset, restored.partitions[`orders/${partition}`]?.next);
    for (let at = 0; at <= offset; at++) orders.push(`${partition} ${at}`);
    const committed = restored.groups["reports"]?.[`orders/${partition}`] ?? 0;
    assert.ok(committed > 0 && committed <= offset, `the commit ${committed} of ${offset}`);
    commits.set(partition, committed);
  }

  const handled = new Set<string>();
  await bill(client, { follow: false }, (place) => handled.add(place));
  assert.deepEqual(handled, new Set(orders.filter((place) => !billed.has(place))));
  assert.deepEqual(await invoices(), orders.toSorted());

  const firsts = new Map<number, number>();
  const late = performance.now() + DELIVERY.deliveryTimeoutMs;
  const isDone = (): boolean => firsts.size === ORDER_PARTITIONS || performance.now() > late;
  await report(kafkaAddresses, isDone, firsts);
  assert.deepEqual(firsts, commits);
}
