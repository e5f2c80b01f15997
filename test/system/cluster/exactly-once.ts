import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { seededRandom } from "../../../src/base/index.ts";
import { type Client, connect, type Producer, type Sent } from "../../../src/clients/node/index.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { Front } from "../support/front.ts";
import { type Fault, LeaderFaults, plan } from "../support/leader-faults.ts";
import { endAlike } from "../support/leader-kills.ts";

const PRODUCERS = 4;
/**
 * Each producer sends this number of records and then pauses, so that it is still active during the
 * faults.
 */
const BURST = 4;
const BREATH_MS = 15;
const PATIENCE_MS = 120_000;
/** Enough retries to follow the log through many restarts. */
const PATIENT = { attemptsMax: 1_000, delayMsMin: 10, delayMsMax: 250 };

export interface ExactlyOnceOptions {
  readonly folder: string;
  /** The minimum number of records. Appends continue until all faults have happened. */
  readonly records: number;
  readonly faults: Readonly<Record<Fault, number>>;
  readonly seed: number;
}

export interface ExactlyOnce {
  readonly records: number;
  /**
   * Records whose retry was detected as a duplicate. Without a stamp they would be in the log
   * twice.
   */
  readonly duplicates: number;
}

/** One producer with its acknowledgements. */
class Writer {
  readonly sent: Sent[] = [];
  readonly #producer: Producer;
  readonly #name: string;

  constructor(client: Client, name: string) {
    this.#producer = client.producer({ batchBytesMax: 2_000, deliveryTimeoutMs: PATIENCE_MS });
    this.#name = name;
  }

  /** Writes until the signal is aborted and the minimum is reached. */
  async write(records: number, signal: AbortSignal): Promise<void> {
    while (!signal.aborted || this.sent.length < records) {
      const value = `${this.#name}:${this.sent.length}:${"v".repeat(this.sent.length % 100)}`;
      this.sent.push(await this.#producer.send({ value: Buffer.from(value) }));
      if (!signal.aborted && this.sent.length % BURST === 0) await sleep(BREATH_MS);
    }
    await this.#producer.close();
  }

  /** Resolves when a record that is sent from now on is durable. */
  async progress(): Promise<void> {
    const before = this.sent.length;
    while (this.sent.length <= before) await sleep(1);
    await this.sent[before]?.ack;
  }
}

/**
 * Runs producers with separate clients, while leaders are killed, paused and partitioned.
 * Afterwards the log of each server must contain exactly the acknowledged records: each once, at
 * its acknowledged offset, and in the order of its producer. A reader that followed the log must
 * have received the same.
 */
export async function appendExactlyOnce(options: ExactlyOnceOptions): Promise<ExactlyOnce> {
  const { folder, records, seed } = options;
  const random = seededRandom(seed);
  await using fronts = await Fronts.listen(3);
  await using cluster = await ClusterProcesses.start({ folder, fronts: fronts.all });
  await using clients = new Clients(fronts.address);
  const writers = Array.from({ length: PRODUCERS }, (_, i) => new Writer(clients.open(), `p${i}`));
  const followed: string[] = [];
  const enough = new AbortController();
  const following = follow(clients.open(), followed, enough.signal);
  const through = new AbortController();
  const writing = Promise.all(
    writers.map((writer) => writer.write(records / PRODUCERS, through.signal)),
  );
  try {
    const faults = new LeaderFaults(cluster, fronts.all, random);
    const progress = (): Promise<unknown> => Promise.all(writers.map((one) => one.progress()));
    for (const fault of plan(random, options.faults)) {
      await Promise.race([progress().then(() => faults.strike(fault, progress)), writing]);
    }
  } finally {
    through.abort();
  }
  await writing;

  const expected: string[] = [];
  let duplicates = 0;
  for (const [i, { sent }] of writers.entries()) {
    for (const [n, { ack }] of sent.entries()) {
      const { offset, duplicate } = await ack;
      assert.equal(expected[offset], undefined, `offset ${offset} was assigned twice`);
      expected[offset] = `p${i}:${n}`;
      duplicates += duplicate ? 1 : 0;
    }
  }
  const next = await cluster.untilEven();
  assert.equal(next, expected.length, "the log has only acknowledged records");
  for (const at of fronts.all.keys()) {
    await using client = cluster.only(at);
    compare(await read(client, next), expected);
  }
  while (followed.length < next) await sleep(10);
  enough.abort();
  await following;
  compare(followed, expected);
  await endAlike(cluster);
  return { records: next, duplicates };
}

/** Compares the producer and number of each record, and checks the order of each producer. */
function compare(seen: readonly string[], expected: readonly string[]): void {
  assert.equal(seen.length, expected.length);
  const counts = new Map<string, number>();
  for (const [offset, name] of seen.entries()) {
    assert.equal(name, expected[offset], `offset ${offset}`);
    const [producer = "", n] = name.split(":");
    const count = counts.get(producer) ?? 0;
    assert.equal(Number(n), count, `the record of ${producer} at ${offset}`);
    counts.set(producer, count + 1);
  }
}

async function read(client: Client, next: number): Promise<string[]> {
  const seen: string[] = [];
  for await (const { value } of client.records({ from: 0, limit: next })) seen.push(nameOf(value));
  return seen;
}

async function follow(client: Client, seen: string[], signal: AbortSignal): Promise<void> {
  try {
    for await (const { offset, value } of client.records({ from: 0, follow: true, signal })) {
      assert.equal(offset, seen.length, "each record is received once");
      seen.push(nameOf(value));
    }
  } catch (error) {
    if (!signal.aborted) throw error;
  }
}

function nameOf(value: Uint8Array | null): string {
  const [producer, n] = Buffer.from(value ?? [])
    .toString()
    .split(":");
  return `${producer}:${n}`;
}

/** Clients with all addresses, which are closed together. */
export class Clients implements AsyncDisposable {
  readonly #address: string;
  readonly #clients: Client[] = [];

  constructor(address: string) {
    this.#address = address;
  }

  open(): Client {
    const client = connect(this.#address, { retry: PATIENT });
    this.#clients.push(client);
    return client;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#clients.map((client) => client.close()));
  }
}

/** One front for each server. */
export class Fronts implements AsyncDisposable {
  readonly all: readonly Front[];

  private constructor(all: readonly Front[]) {
    this.all = all;
  }

  static async listen(count: number): Promise<Fronts> {
    return new Fronts(await Promise.all(Array.from({ length: count }, () => Front.listen())));
  }

  /** The addresses in the form that `connect` accepts. */
  get address(): string {
    return this.all.map(({ address }) => address).join(",");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.all.map((front) => front[Symbol.asyncDispose]()));
  }
}
