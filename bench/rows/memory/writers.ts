/** The clients that write in the mixed load, and the check of what they were told. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import { z } from "zod";
import type { Client } from "../../../src/clients/node/index.ts";

export const EVENTS = { topic: "events", partitions: 12, valueBytes: 1_024 } as const;
const FILLER = randomBytes(EVENTS.valueBytes);
const RECORDS_PER_CALL = 600;
const KEYS = 200_000;
const JOB_TEXT = "job ".repeat(200);
/** The approximate size of a key and its value. */
const UPDATE_BYTES = 16;

/** Each method runs until `isOver`, and rejects if a call fails. */
export class Writers {
  readonly #client: Client;
  /** Each event begins with its number. */
  events = 0;
  jobs = 0;
  readonly finishedJobs: Set<number> = new Set();
  #updates = 0;
  #pace = { fromMs: 0, fromBytes: 0, bytesPerMs: Infinity };

  constructor(client: Client) {
    this.#client = client;
  }

  get appendedBytes(): number {
    return (
      this.events * EVENTS.valueBytes + this.jobs * JOB_TEXT.length + this.#updates * UPDATE_BYTES
    );
  }

  /** How far the writers are behind the rate of `limitRate`. It is negative if they are ahead, and 0 without a limit. */
  get lagMs(): number {
    const { fromMs, fromBytes, bytesPerMs } = this.#pace;
    if (bytesPerMs === Infinity) return 0;
    return performance.now() - fromMs - (this.appendedBytes - fromBytes) / bytesPerMs;
  }

  /** Limits the average rate of all writers together, from now on. */
  limitRate(bytesPerMs: number): void {
    this.#pace = { fromMs: performance.now(), fromBytes: this.appendedBytes, bytesPerMs };
  }

  async createTopics(): Promise<void> {
    const client = this.#client;
    await client.createTopic(EVENTS.topic, { partitions: EVENTS.partitions });
    await client.createTopic("jobs", { partitions: 4, settings: { "schema.validation": "value" } });
    await client.createTopic("prices", {
      settings: { "cleanup.policy": "compact", "segment.ms": "10000" },
    });
  }

  async overGrpc(isOver: () => boolean): Promise<void> {
    await using producer = this.#client.topic(EVENTS.topic, { partition: "all" }).producer();
    while (!isOver()) {
      for (let n = 0; n < RECORDS_PER_CALL; n++) await producer.send(this.#nextEvent());
      await this.#keepPace();
    }
    await producer.flush();
  }

  async overKafka(brokers: string[], isOver: () => boolean): Promise<void> {
    const kafka = new kafkajs.Kafka({ brokers, logLevel: kafkajs.logLevel.NOTHING });
    const producer = kafka.producer({ createPartitioner: kafkajs.Partitioners.DefaultPartitioner });
    await producer.connect();
    while (!isOver()) {
      const messages = Array.from({ length: RECORDS_PER_CALL }, () => this.#nextEvent());
      await producer.send({ topic: EVENTS.topic, messages });
      await this.#keepPace();
    }
    await producer.disconnect();
  }

  /** Validated jobs, and a worker for them. */
  async runJobs(isOver: () => boolean): Promise<void> {
    const codec = await this.#client.registerSchema(
      "jobs",
      z.object({ id: z.int(), text: z.string() }),
    );
    const topic = this.#client.topic("jobs", { partition: "all" }).typed(codec);
    const work = async (follow: boolean, until?: Promise<void>): Promise<void> => {
      const worker = topic.consumer("workers", { follow });
      const running = worker.run(({ value }) => void this.finishedJobs.add(value.id), {
        concurrency: 64,
      });
      await Promise.all([running, until?.then(() => worker.close())]);
    };
    const produce = async (): Promise<void> => {
      const next = (): Promise<unknown> => topic.produce({ id: this.jobs++, text: JOB_TEXT });
      while (!isOver()) {
        await Promise.all(Array.from({ length: 64 }, next));
        await this.#keepPace();
      }
    };
    await work(true, produce());
    await work(false);
  }

  async updateKeys(isOver: () => boolean): Promise<void> {
    await using producer = this.#client.topic("prices").producer();
    while (!isOver() || this.#updates < 2 * KEYS) {
      for (let n = 0; n < 4 * RECORDS_PER_CALL; n++, this.#updates++) {
        await producer.send({ key: `key-${this.#updates % KEYS}`, value: String(this.#updates) });
      }
      await producer.flush();
      await this.#keepPace();
    }
  }

  /** The events, jobs and latest values that were acknowledged, but are missing. */
  async countLost(reader: Client): Promise<number> {
    const isFound = new Uint8Array(this.events);
    for await (const { value } of reader.topic(EVENTS.topic, { partition: "all" }).records()) {
      if (value !== null) isFound[new DataView(value.buffer, value.byteOffset).getUint32(0)] = 1;
    }
    const latest = new Set<number>();
    for await (const record of reader.topic("prices").records()) {
      if (Number(record.text()) >= this.#updates - KEYS) latest.add(Number(record.text()));
    }
    const found = isFound.reduce((sum, each) => sum + each, this.finishedJobs.size + latest.size);
    return this.events + this.jobs + KEYS - found;
  }

  async #keepPace(): Promise<void> {
    const { lagMs } = this;
    if (lagMs < 0) await sleep(-lagMs);
  }

  #nextEvent(): { key: string; value: Buffer } {
    const value = Buffer.from(FILLER);
    value.writeUInt32BE(this.events);
    return { key: String(this.events++), value };
  }
}
