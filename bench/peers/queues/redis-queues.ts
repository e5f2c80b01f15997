import { importInstalled } from "../programs.ts";
import { HOST, type Job, type Queue, type QueuePlace, type StopWorker } from "./queue.ts";

/** The used parts of the packages `bullmq`, `groupmq` and `ioredis`. */
interface Worker {
  on(event: "completed", listener: () => void): unknown;
  close(): Promise<unknown>;
}

type Handler = (job: { readonly data: Job }) => Promise<void>;

interface BullMq {
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, job: Job, options?: object): Promise<unknown>;
    addBulk(jobs: readonly object[]): Promise<unknown>;
  };
  Worker: new (
    name: string,
    handler: Handler,
    options: object,
  ) => Worker & { waitUntilReady(): Promise<unknown> };
}

interface GroupMq {
  Queue: new (options: object) => { add(job: object): Promise<unknown> };
  Worker: new (options: object) => Worker & { run(): Promise<unknown> };
}

interface IoRedis {
  default: new (port: number, host: string, options: object) => object;
}

export async function openBullMq({ port, folder }: QueuePlace, name: string): Promise<Queue> {
  const { Queue, Worker } = (await importInstalled(folder, "bullmq")) as BullMq;
  const connection = { host: HOST, port };
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
  return {
    fill: (jobs) => queue.addBulk(jobs.map((data) => ({ name: "job", data }))),
    publish: (job) => queue.add("job", job),
    publishDelayed: (job) => queue.add("job", job, delayUntil(job.atMs)),
    fillDelayed: (jobs) =>
      queue.addBulk(jobs.map((data) => ({ name: "job", data, opts: delayUntil(data.atMs) }))),
    async work(handle, { concurrency }) {
      const worker = new Worker(name, handlerOf(handle), { connection, concurrency });
      const stop = stopperOf(worker);
      await worker.waitUntilReady();
      return stop;
    },
  };
}

export async function openGroupMq({ port, folder }: QueuePlace, name: string): Promise<Queue> {
  const { Queue, Worker } = (await importInstalled(folder, "groupmq")) as GroupMq;
  const { default: Redis } = (await importInstalled(folder, "ioredis")) as IoRedis;
  const redis = new Redis(port, HOST, { maxRetriesPerRequest: null });
  const queue = new Queue({ redis, namespace: name });
  const publish = (data: Job): Promise<unknown> => queue.add({ groupId: data.key, data });
  return {
    fill: (jobs) => Promise.all(jobs.map(publish)),
    publish,
    work(handle, { concurrency }) {
      const worker = new Worker({ queue, concurrency, handler: handlerOf(handle) });
      void worker.run();
      return Promise.resolve(stopperOf(worker));
    },
  };
}

function delayUntil(atMs: number): object {
  const timestamp = Date.now();
  return { timestamp, delay: atMs - timestamp };
}

function handlerOf(handle: (job: Job) => void): Handler {
  return ({ data }) => {
    handle(data);
    return Promise.resolve();
  };
}

/** `close` takes longer than the last result, which must not count as time for jobs. */
function stopperOf(worker: Worker): StopWorker {
  let completedAtMs = NaN;
  worker.on("completed", () => (completedAtMs = performance.now()));
  return async () => {
    await worker.close();
    return completedAtMs;
  };
}
