import {
  type Client,
  connect,
  type Delivery,
  type ProducerRecord,
} from "../../../src/clients/node/index.ts";
import { Connection } from "../../../src/clients/node/connection/connection.ts";
import { encodeChange, encodeScheduleRequest } from "../../../src/api/codecs/index.ts";
import { HOST, idOf, type Job, type Queue, type QueuePlace, WAIT_MS_MAX } from "./queue.ts";

/** A record that fails is retried every second, without an end. */
const RETRIES = { attempts: Infinity, backoff: { delayMsMin: 1_000, delayMsMax: 1_000 } } as const;

const FILL_TIMEOUT_MS = 30_000;

/** A topic with one partition, and one group. */
export async function openProglog({ port }: QueuePlace, name: string): Promise<Queue> {
  const client = connect(`${HOST}:${port}`);
  await client.createTopic(name);
  const topic = client.topic(name);
  const producer = topic.producer();
  let filling: Connection | undefined;
  return {
    async fill(jobs) {
      for (const job of jobs) await producer.send(recordOf(job));
      await producer.flush();
    },
    publish: (job) => topic.produce(recordOf(job)),
    publishWithIds: (jobs) =>
      Promise.all(jobs.map((job) => topic.produce(recordOf(job), { jobId: idOf(job) }))),
    ...topicCalls(topic, "bench"),
    // The client has one call at a time for a topic, which leaves the server idle in between.
    fillDelayed(jobs) {
      const changes = jobs.map((job) => {
        const record = { key: Buffer.from(job.key), value: Buffer.from(JSON.stringify(job)) };
        return encodeChange({ record, atMs: job.atMs, partition: 0 });
      });
      const request = encodeScheduleRequest({ topic: name }, changes);
      filling ??= new Connection(`${HOST}:${port}`, {});
      return filling.unary("Schedule", request, () => undefined, { timeoutMs: FILL_TIMEOUT_MS });
    },
    work(handle, { concurrency }) {
      const consumer = topic.consumer("bench", RETRIES);
      const handler = (record: Delivery): void => handle(record.json<Job>());
      const onError = (error: unknown): void => console.error(error);
      const running = consumer.run(handler, { concurrency, onError });
      return Promise.resolve(async () => {
        await Promise.all([consumer.close(), running]);
        return performance.now();
      });
    },
  };
}

/** The object of `client.queue()`. As in BullMQ, its jobs have no keys. `connectClient` can be the `connect` of a release. */
export async function openProglogQueue(
  { port }: QueuePlace,
  name: string,
  connectClient: typeof connect = connect,
): Promise<Queue> {
  const client = connectClient(`${HOST}:${port}`);
  const queue = await client.queue<Job>(name);
  return {
    fill: (jobs) => queue.addAll(jobs.map((data) => ({ data }))),
    publish: (job) => queue.add(job),
    publishWithIds(jobs) {
      const only = jobs.length === 1 ? jobs[0] : undefined;
      if (only !== undefined) return queue.add(only, { id: idOf(only) });
      return queue.addAll(jobs.map((data) => ({ data, id: idOf(data) })));
    },
    // `add` gives every job an id, and `wait` also reads the job's data, which the other systems do not.
    ...topicCalls(client.topic(name), queue.group),
    work(handle, { concurrency }) {
      const worker = queue.work((job) => handle(job.data), { ...RETRIES, concurrency });
      return Promise.resolve(async () => {
        await Promise.all([worker.close(), worker.done]);
        return performance.now();
      });
    },
  };
}

function topicCalls(
  topic: ReturnType<Client["topic"]>,
  group: string,
): Pick<Queue, "publishAndWait" | "publishDelayed"> {
  return {
    async publishAndWait(job) {
      const added = await topic.produce(recordOf(job), { jobId: idOf(job) });
      const { state } = await topic.waitForJob(group, added, { timeoutMs: WAIT_MS_MAX });
      if (state !== "finished") throw new Error(`an awaited job is ${state}`);
    },
    publishDelayed: (job) => topic.produce(recordOf(job), { at: job.atMs }),
  };
}

function recordOf(job: Job): ProducerRecord {
  return { key: job.key === "" ? undefined : job.key, value: JSON.stringify(job) };
}
