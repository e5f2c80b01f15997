/** A backfill at full speed, by kafkajs or by our client. */
import { randomBytes } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import kafkajs from "kafkajs";
import { connect } from "../../src/clients/node/index.ts";
import { answerParent } from "./answer-parent.ts";

export interface Backfill {
  readonly client: "kafkajs" | "proglog";
  readonly address: string;
  readonly topic: string;
  readonly partitions: number;
  readonly warmUpMs: number;
  readonly forMs: number;
}

const VALUE = randomBytes(10_000);
/** Each `send` of kafkajs is then 900 kB, just below Kafka's limit for a batch. */
const VALUES_PER_SEND = 90;
let acknowledgedBytes = 0;

/** Each partition has a loop that waits only for its client's backpressure. */
async function write(backfill: Backfill, signal: AbortSignal): Promise<void> {
  const { client, address, topic } = backfill;
  const partitions = Array.from({ length: backfill.partitions }, (_, partition) => partition);
  if (client === "proglog") {
    await using ours = connect(`ipv4:${address}`);
    const loops = partitions.map(async (partition) => {
      await using producer = ours.topic(topic, { partition }).producer();
      while (!signal.aborted) {
        const { ack } = await producer.send({ value: VALUE });
        void ack.then(() => (acknowledgedBytes += VALUE.length));
      }
    });
    await Promise.all(loops);
    return;
  }
  const kafka = new kafkajs.Kafka({ clientId: "backfill", brokers: [address], logLevel: 0 });
  const producer = kafka.producer();
  await producer.connect();
  const loops = partitions.map(async (partition) => {
    const messages = Array.from({ length: VALUES_PER_SEND }, () => ({ partition, value: VALUE }));
    while (!signal.aborted) {
      await producer.send({ topic, messages });
      acknowledgedBytes += VALUES_PER_SEND * VALUE.length;
    }
  });
  await Promise.all(loops);
  await producer.disconnect();
}

/** Resolves with the bytes per second after the warm-up. */
async function run(backfill: Backfill): Promise<number> {
  const end = new AbortController();
  const measure = async (): Promise<number> => {
    await sleep(backfill.warmUpMs);
    const bytesBefore = acknowledgedBytes;
    await sleep(backfill.forMs);
    end.abort();
    return (1_000 * (acknowledgedBytes - bytesBefore)) / backfill.forMs;
  };
  const [bytesPerSecond] = await Promise.all([measure(), write(backfill, end.signal)]);
  return bytesPerSecond;
}

answerParent({ run }, () => Promise.resolve());
