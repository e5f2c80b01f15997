import { setTimeout as sleep } from "node:timers/promises";
import type { Client, Producer } from "../../../src/clients/node/index.ts";

/** The time between two records, which leaves processor time for the servers. */
const PAUSE_MS = 5;

/**
 * Appends 0, 1, 2 and so on to the partitions of a topic in turn, until `stop`. So the number n is in
 * partition n modulo their count, at the offset n divided by their count.
 */
export class NumberWriter implements AsyncDisposable {
  /** An additional pause after each record. */
  restMs = 0;
  readonly #producer: Producer;
  readonly #topic: string;
  readonly #partitions: number;
  #count = 0;
  #isStopping = true;
  #writing: Promise<void> = Promise.resolve();

  constructor(client: Client, topic: string, partitions: number) {
    this.#producer = client.producer();
    this.#topic = topic;
    this.#partitions = partitions;
    this.resume();
  }

  /** Resolves with the count of all numbers when they are durable. */
  async stop(): Promise<number> {
    this.#isStopping = true;
    await this.#writing;
    return this.#count;
  }

  /** Continues after `stop`. */
  resume(): void {
    if (!this.#isStopping) return;
    this.#isStopping = false;
    this.#writing = this.#write();
    // `stop` rejects with the error.
    this.#writing.catch(() => undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isStopping = true;
    await this.#writing.catch(() => undefined);
    await this.#producer.close().catch(() => undefined);
  }

  async #write(): Promise<void> {
    while (!this.#isStopping) {
      const to = { topic: this.#topic, partition: this.#count % this.#partitions };
      const sent = await this.#producer.send({ value: `${this.#count}` }, to);
      await sent.ack;
      this.#count += 1;
      await sleep(PAUSE_MS + this.restMs);
    }
  }
}
