/** A strict test server with a kafkajs application, whose clients all have the same client id. */
import {
  type Consumer,
  type ConsumerConfig,
  type ConsumerRunConfig,
  Kafka,
  logLevel,
} from "kafkajs";
import { Deferred } from "../../src/base/index.ts";
import { startTestServer, type TestServerOptions } from "../../src/clients/test-server/index.ts";

export const topics = ["orders", "invoices", "mails"];
export const SHORT = { timeoutMs: 100 };
export const PATIENT = { timeoutMs: 60_000 };

export async function start(options: TestServerOptions = {}) {
  const server = await startTestServer({ strict: true, topics, ...options });
  const kafka = new Kafka({
    brokers: [server.kafka],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30_000,
  });
  const producer = kafka.producer({ idempotent: true });
  await producer.connect();
  const opened: { disconnect(): Promise<void> }[] = [producer];
  const gate = new Deferred<void>();
  return {
    server,
    kafka,
    /** For handlers that must not end yet. */
    gate,
    send: (topic: string, ...values: string[]) =>
      producer.send({ topic, messages: values.map((value) => ({ value })) }),
    async transactional() {
      const opening = kafka.producer({ transactionalId: "billing" });
      opened.push(opening);
      await opening.connect();
      return opening;
    },
    async consume(
      groupId: string,
      topic: string,
      handle: (value: string) => unknown,
      config: Partial<ConsumerConfig> = {},
      runConfig: ConsumerRunConfig = {},
    ): Promise<Consumer> {
      const consumer = kafka.consumer({ groupId, ...config });
      opened.push(consumer);
      await consumer.subscribe({ topic });
      await consumer.run({
        ...runConfig,
        eachMessage: async ({ message }) => {
          await handle(String(message.value));
        },
      });
      await server.idle(PATIENT);
      return consumer;
    },
    async [Symbol.asyncDispose]() {
      gate.resolve();
      await Promise.all(opened.map((each) => each.disconnect()));
      await server.close();
    },
  };
}
