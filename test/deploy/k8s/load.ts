/** Clients that use a cluster without a pause, and the exact check of all responses. */
import assert from "node:assert/strict";
import { setTimeout as pause } from "node:timers/promises";
import { seededRandom } from "../../../src/base/index.ts";
import { type Client, connect, type ConnectOptions } from "../../../src/clients/node/index.ts";
import { judge } from "../../chaos/judge.ts";
import { History, nameOf, textOf } from "../../chaos/load/history.ts";
import { consumer, freshReader, textIn } from "../../chaos/load/readers.ts";
import { idempotentWriter, type Load } from "../../chaos/load/writers.ts";

const BETWEEN_CALLS_MS = 20;

export interface Served<T> {
  readonly result: T;
  readonly acknowledged: number;
  /** Calls that were rejected, or whose outcome is unknown. */
  readonly failed: number;
  /** The longest time without an acknowledgement. */
  readonly gapMs: number;
}

export class Clients {
  readonly #history = new History();
  readonly #over = new AbortController();
  readonly #options: ConnectOptions;
  readonly #running: Promise<unknown>;

  constructor(addresses: string, options: ConnectOptions) {
    this.#options = options;
    const load = (seed: number): Load => ({
      history: this.#history,
      signal: this.#over.signal,
      random: seededRandom(seed),
      client: () => connect(addresses, options),
      rest: (msMax) => pause(msMax / 2),
    });
    this.#running = Promise.all([
      ...[1, 2, 3].map((seed) => callingWriter(load(seed), `calls-${seed}`)),
      idempotentWriter(load(4), "idempotent"),
      consumer(load(5), "tail", false),
      freshReader(load(6), load(6).client()),
    ]);
    // `end` reports the error.
    this.#running.catch(() => undefined);
  }

  /** The clients' results while `work` ran. */
  async during<T>(work: () => Promise<T>): Promise<Served<T>> {
    const { journal } = this.#history;
    const before = journal.acknowledged;
    const failedBefore = journal.refused + journal.unknown;
    journal.longestGapMs = 0;
    const result = await work();
    const gapMs = Math.max(journal.longestGapMs, performance.now() - journal.lastAckMs);
    const acknowledged = journal.acknowledged - before;
    const failed = journal.refused + journal.unknown - failedBefore;
    return { result, acknowledged, failed, gapMs };
  }

  /**
   * Stops the clients, reads the whole log from each server, and checks that all results are
   * consistent with one log.
   */
  async end(servers: readonly string[]): Promise<{ records: number; operations: number }> {
    const history = this.#history;
    this.#over.abort();
    await this.#running;
    const logs = await Promise.all(servers.map((server) => this.#readWhole(server)));
    const next = Math.max(...logs.map(({ length }) => length));
    const holdings = logs.map((values, replica) => ({ replica, from: 0, values }));
    assert.deepEqual(judge(history, { next, lowest: 0, holdings }), []);
    return { records: next, operations: history.operations().length };
  }

  async #readWhole(server: string): Promise<string[]> {
    await using client = connect(server, this.#options);
    const values: string[] = [];
    const { next } = await client.offsets();
    // A follower may learn a moment later what is committed.
    const limit = Math.max(next, this.#history.next);
    for await (const record of client.records({ from: 0, limit, follow: true })) {
      assert.equal(record.offset, values.length, `${server}: offsets are dense`);
      const text = textIn(record);
      this.#history.saw(record.offset, text);
      values.push(nameOf(text) ?? text);
    }
    return values;
  }
}

/** Appends each record with a separate call. */
async function callingWriter({ history, client: open, signal }: Load, name: string): Promise<void> {
  await using client: Client = open();
  for (let n = 0; !signal.aborted; n++) {
    const text = textOf(name, n);
    const begun = history.begin("plain", text);
    try {
      const { offset, term } = await client.produce({ value: Buffer.from(text) });
      history.end(begun, offset, term);
    } catch (error) {
      history.failed(begun, error);
    }
    await pause(BETWEEN_CALLS_MS);
  }
}
