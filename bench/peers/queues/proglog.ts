import { connect, type Delivery, type ProducerRecord } from "../../../src/clients/node/index.ts";
import { HOST, type Job, type Queue, type QueuePlace } from "./queue.ts";

/** A record that fails is retried every second, without an end. */
const RETRIES = { attempts: Infinity, backoff: { delayMsMin: 1_000, delayMsMax: 1_000 } } as const;

/** A topic with one partition, and one group. */
export async function openProglog({ port }: QueuePlace, name: string): Promise<Queue> {
  const client = connect(`${HOST}:${port}`);
  await client.createTopic(name);
  const topic = client.topic(name);
  const recordOf = (job: Job): ProducerRecord => ({ key: job.key, value: JSON.stringify(job) });
  const producer = topic.producer();
  return {
    async fill(jobs) {
      for (const job of jobs) await producer.send(recordOf(job));
      await producer.flush();
    },
    publish: (job) => topic.produce(recordOf(job)),
    publishDelayed: (job) => topic.produce(recordOf(job), { at: job.atMs }),
    work(handle, { concurrency, isLoop = false, isBatch = false }) {
      const consumer = topic.consumer("bench", RETRIES);
      const handler = (record: Delivery): void => handle(record.json<Job>());
      const loop = async (): Promise<void> => {
        for await (const record of consumer) handler(record);
      };
      const onError = (error: unknown, record?: Delivery): void => {
        if (record === undefined) console.error(error);
      };
      const run = (): Promise<void> =>
        isBatch
          ? consumer.runBatch((records) => records.forEach(handler), { concurrency, onError })
          : consumer.run(handler, { concurrency, onError });
      const running = isLoop ? loop() : run();
      return Promise.resolve(async () => {
        await Promise.all([consumer.close(), running]);
        return performance.now();
      });
    },
  };
}
