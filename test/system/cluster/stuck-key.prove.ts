/** One key fails for as long as a million records gather behind it, and the leader is killed. */
import assert from "node:assert/strict";
import { mkdtempSync, realpathSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { CONSUMERS_TOPIC } from "../../../src/base/index.ts";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client, Delivery } from "../../../src/clients/node/index.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const MiB = 1024 * 1024;
const TOPIC = "orders";
const GROUP = "billing";
const STUCK = "stuck";
const RECORDS = 1_000_000;
/** Together more than `MEMORY_GROWTH_BYTES_MAX`, so that a leader cannot keep them unnoticed. */
const VALUE_CHARS = 200;
const OTHER_EVERY = 10_000;
const OTHER_KEYS = 10;
/** The records of other keys in each later step. */
const OTHERS = 50;
/** Several times the offsets that a lane remembers, so that the leader has to search for them. */
const FREED_RECORDS = 4_000;
/** The leader's cache of records has 64 MiB; the rest is for garbage. */
const MEMORY_GROWTH_BYTES_MAX = 160 * MiB;
/** All that is stored before the key is freed, including the leases of other keys and the retries. */
const STATE_BYTES_MAX = 256 * 1024;
const PATIENCE_MS = 300_000;
const LOOK_MS = 5;

/** Appends records that are numbered for each key, and checks their order in the handler. */
class Orders {
  isStuck = true;
  failures = 0;
  /** The finished records of each key. */
  readonly finished = new Map<string, number>();
  readonly #sent = new Map<string, number>();
  readonly #disorders: string[] = [];
  readonly #client: Client;
  #others = 0;

  constructor(client: Client) {
    this.#client = client;
  }

  async append(stuck: number, others: number): Promise<void> {
    await using producer = this.#client.topic(TOPIC).producer({ deliveryTimeoutMs: PATIENCE_MS });
    const send = (key: string): Promise<unknown> => {
      const number = this.#sent.get(key) ?? 0;
      this.#sent.set(key, number + 1);
      return producer.send({ key, value: String(number).padEnd(VALUE_CHARS) });
    };
    const sendOther = (): Promise<unknown> => send(`other-${this.#others++ % OTHER_KEYS}`);
    for (let count = 1; count <= stuck; count++) {
      await send(STUCK);
      if (count % OTHER_EVERY === 0) await sendOther();
    }
    for (let count = 0; count < others; count++) await sendOther();
    await producer.flush();
  }

  handle(record: Delivery): void {
    const key = Buffer.from(record.key ?? []).toString();
    const number = Number(record.text());
    const next = this.finished.get(key) ?? 0;
    // The last record may be repeated.
    if (number !== next && number !== next - 1) {
      this.#disorders.push(`${key}: ${number}, not ${next}`);
    }
    if (key === STUCK && this.isStuck) {
      this.failures++;
      throw new Error("a planned failure");
    }
    this.finished.set(key, number + 1);
  }

  /** Resolves when the other keys have finished all their records. */
  untilOthers(): Promise<void> {
    return this.until("other keys continue", () =>
      [...this.#sent].every(([key, count]) => key === STUCK || this.finished.get(key) === count),
    );
  }

  async until(what: string, isSo: () => boolean): Promise<void> {
    const late = performance.now() + PATIENCE_MS;
    for (;;) {
      assert.deepEqual(this.#disorders.slice(0, 10), []);
      if (isSo()) return;
      assert.ok(performance.now() < late, `not within ${PATIENCE_MS} ms: ${what}`);
      await sleep(LOOK_MS);
    }
  }
}

async function gaugesOf(
  cluster: ClusterProcesses,
  at: number,
): Promise<{ readonly term: number; readonly residentBytes: number }> {
  const text = await (await fetch(`http://${cluster.addresses[at] ?? ""}/metrics`)).text();
  const gauge = (name: string): number => {
    const [, value] = new RegExp(`^proglog_${name}(?:\\{.*\\})? (\\S+)`, "m").exec(text) ?? [];
    return Number(value ?? assert.fail(`there is no gauge ${name}`));
  };
  return { term: gauge("term"), residentBytes: gauge("resident_memory_bytes") };
}

async function runStuckKey(folder: string): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({ folder });
  await using client = connect(cluster.addresses.join(","));
  await client.createTopic(TOPIC);
  const orders = new Orders(client);
  await orders.append(RECORDS, OTHERS);
  const first = await cluster.leader();
  const before = await Promise.all(cluster.addresses.map((_, at) => gaugesOf(cluster, at)));

  const startedMs = performance.now();
  const backoff = { delayMsMin: 500, delayMsMax: 1_000 };
  await using consumer = client.topic(TOPIC).consumer(GROUP, { attempts: Infinity, backoff });
  const running = consumer.run((record) => orders.handle(record), { onError: () => undefined });
  const during = (work: Promise<void>): Promise<void> => Promise.race([work, running]);
  await during(orders.untilOthers());
  const passedMs = performance.now() - startedMs;
  const passed = await gaugesOf(cluster, first);
  assert.equal(passed.term, before[first]?.term, "passing the backlog causes no election");

  const killedMs = performance.now();
  await cluster.end(first, "SIGKILL");
  const [[second, electedMs], continuedMs] = await Promise.all([
    cluster.leader().then((at) => [at, performance.now()] as const),
    orders
      .append(0, 1)
      .then(() => during(orders.untilOthers()))
      .then(() => performance.now()),
  ]);
  const elected = await gaugesOf(cluster, second);
  const { failures } = orders;
  await orders.append(0, OTHERS);
  await during(orders.untilOthers());
  await during(orders.until("the stuck record is retried", () => orders.failures > failures + 1));
  const [state] = (await client.describeTopic(CONSUMERS_TOPIC)).partitions;
  // All changes are in one segment, so the size includes those that a rewrite has deleted.
  assert.ok(state !== undefined && state.sizeBytes <= STATE_BYTES_MAX, JSON.stringify(state));

  orders.isStuck = false;
  const freed = (): number => orders.finished.get(STUCK) ?? 0;
  await during(orders.until("the freed key continues", () => freed() >= FREED_RECORDS));
  await orders.append(0, OTHERS);
  await during(orders.untilOthers());
  const last = await gaugesOf(cluster, second);
  assert.equal(last.term, elected.term, "no further election follows");

  const [firstBefore = 0, secondBefore = 0] = [first, second].map(
    (at) => before[at]?.residentBytes,
  );
  const growth = [passed.residentBytes - firstBefore, last.residentBytes - secondBefore];
  assert.ok(
    Math.max(...growth) <= MEMORY_GROWTH_BYTES_MAX,
    `the leaders grew by ${growth.join(" and ")} bytes`,
  );
  return {
    passedMs: Math.round(passedMs),
    electedMs: Math.round(electedMs - killedMs),
    continuedMs: Math.round(continuedMs - killedMs),
    stateBytes: state.sizeBytes,
    stateRecords: state.next,
    firstBeforeMiB: Math.round(firstBefore / MiB),
    firstAfterMiB: Math.round(passed.residentBytes / MiB),
    secondBeforeMiB: Math.round(secondBefore / MiB),
    secondAfterMiB: Math.round(last.residentBytes / MiB),
    freed: freed(),
  };
}

export const proof: Proof = {
  name: "stuck-key",
  title: "a million records behind one stuck key on three servers, and a failover",
  parts: 1,
  async run() {
    const folder = realpathSync(mkdtempSync(join(tmpdir(), "proglog-prove-")));
    try {
      return await runStuckKey(folder);
    } finally {
      rmSync(folder, { recursive: true, force: true, maxRetries: 3 });
    }
  },
  summary([figures = {}]) {
    const of = (name: string): string => (figures[name] ?? 0).toLocaleString("en");
    const perRecord = ((figures["stateBytes"] ?? 0) / RECORDS).toFixed(3);
    return (
      `the other keys had passed the backlog after ${of("passedMs")} ms; after the kill, a leader was ` +
      `known in ${of("electedMs")} ms, and a new record of another key was handled in ${of("continuedMs")} ms; ` +
      `no further election; all ${of("stateRecords")} records of the state had ${of("stateBytes")} bytes ` +
      `(${perRecord} for each waiting record); resident memory went from ${of("firstBeforeMiB")} to ` +
      `${of("firstAfterMiB")} MiB on the first leader, and from ${of("secondBeforeMiB")} to ` +
      `${of("secondAfterMiB")} MiB on the second; ${of("freed")} records of the freed key came in order`
    );
  },
};
