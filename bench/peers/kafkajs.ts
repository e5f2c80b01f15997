import { randomUUID } from "node:crypto";
import kafkajs from "kafkajs";
import type { Kafka, Producer } from "kafkajs";
import { rateOf } from "../support/statistics.ts";
import { valueOf } from "../support/values.ts";

/** A consumer stops only after its last fetch, which waits 5 s by default. */
const FETCH_WAIT_MS = 100;

/** kafkajs in this process, for Kafka's server and for ours. */
export class KafkaJs implements AsyncDisposable {
  readonly #producers = new Map<string, Producer>();

  /** Appends the values from `from` to `to`, one call at a time. Returns the records per second. */
  async produce(
    address: string,
    topic: string,
    from: number,
    to: number,
    perCall = 1,
  ): Promise<number> {
    const producer = this.#producers.get(address) ?? clientOf(address).producer();
    this.#producers.set(address, producer);
    await producer.connect();
    return await rateOf(to - from, async () => {
      for (let first = from; first < to; first += perCall) {
        const length = Math.min(perCall, to - first);
        const messages = Array.from({ length }, (_, at) => ({ value: valueOf(first + at) }));
        await producer.send({ topic, acks: -1, messages });
      }
    });
  }

  /** Reads from the start of the topic. Returns the records per second since it joined its group. */
  async read(address: string, topic: string, count: number): Promise<number> {
    const settings = { groupId: randomUUID(), maxWaitTimeInMs: FETCH_WAIT_MS };
    const consumer = clientOf(address).consumer(settings);
    await consumer.subscribe({ topic, fromBeginning: true });
    try {
      return await new Promise<number>((resolve, reject) => {
        let startMs = 0;
        let received = 0;
        consumer.on(consumer.events.GROUP_JOIN, () => (startMs = performance.now()));
        consumer.on(consumer.events.CRASH, ({ payload }) => {
          if (!payload.restart) reject(payload.error);
        });
        const running = consumer.run({
          autoCommit: false,
          eachBatch: ({ batch }) => {
            received += batch.messages.length;
            if (received >= count) resolve((received * 1000) / (performance.now() - startMs));
            return Promise.resolve();
          },
        });
        running.catch(reject);
      });
    } finally {
      await consumer.disconnect();
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const producer of this.#producers.values()) await producer.disconnect();
  }
}

function clientOf(address: string): Kafka {
  return new kafkajs.Kafka({ brokers: [address], logLevel: kafkajs.logLevel.NOTHING });
}
