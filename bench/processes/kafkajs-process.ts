import kafkajs from "kafkajs";
import { startTestServer } from "../../src/clients/test-server/index.ts";
import { answerParent } from "./answer-parent.ts";

/** The first test of an application: a test server, and one record through kafkajs. */
const importedMs = performance.now();

async function firstRecord(): Promise<{ readonly importedMs: number; readonly ms: number }> {
  const startMs = performance.now();
  await using server = await startTestServer();
  const { Kafka, logLevel } = kafkajs;
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "hello" }] });
  const ms = performance.now() - startMs;
  await producer.disconnect();
  return { importedMs, ms };
}

answerParent({ firstRecord }, () => Promise.resolve());
