import { importInstalled } from "../programs.ts";
import {
  HOST,
  idOf,
  type Job,
  PARKED_MS,
  type Queue,
  type QueuePlace,
  type StopWorker,
  WAIT_MS_MAX,
} from "./queue.ts";

/** The used parts of the packages `bullmq`, `groupmq` and `ioredis`. */
interface Worker {
  on(event: "completed", listener: () => void): unknown;
  close(): Promise<unknown>;
}

type Handler = (job: { readonly data: Job }) => Promise<void>;

interface AddedJob {
  waitUntilFinished(events: unknown, timeoutMs: number): Promise<unknown>;
}

interface BullMq {
  QueueEvents: new (name: string, options: object) => { waitUntilReady(): Promise<unknown> };
  Queue: new (
    name: string,
    options: object,
  ) => {
    add(name: string, job: Job, options?: object): Promise<AddedJob>;
    addBulk(jobs: readonly object[]): Promise<readonly { readonly id: string }[]>;
    getWaitingCount(): Promise<number>;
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
  default: new (
    port: number,
    host: string,
    options: object,
  ) => { call(...command: unknown[]): Promise<unknown> };
}

/**
 * Copies a delayed job of BullMQ for each further argument, the milliseconds by which the copy is later.
 * `addBulk` needs minutes for a million. A score has 4,096 steps in a millisecond.
 */
const COPY_JOB = `
  local prefix, model = ARGV[1], ARGV[2]
  local score = assert(redis.call("ZSCORE", prefix .. "delayed", model))
  for at = 3, #ARGV do
    local id = redis.call("INCR", prefix .. "id")
    assert(redis.call("COPY", prefix .. model, prefix .. id) == 1)
    redis.call("ZADD", prefix .. "delayed", score + 4096 * ARGV[at], id)
  end`;

/** `waitUntilFinished` fails for a job that BullMQ has already removed. */
const AWAITED_JOBS_KEPT = 100;

export async function openBullMq({ port, folder }: QueuePlace, name: string): Promise<Queue> {
  const { Queue, QueueEvents, Worker } = (await importInstalled(folder, "bullmq")) as BullMq;
  const { default: Redis } = (await importInstalled(folder, "ioredis")) as IoRedis;
  const redis = new Redis(port, HOST, { lazyConnect: true });
  const connection = { host: HOST, port };
  const queue = new Queue(name, { connection, defaultJobOptions: { removeOnComplete: true } });
  let events: InstanceType<BullMq["QueueEvents"]> | undefined;
  return {
    fill: (jobs) => queue.addBulk(jobs.map((data) => ({ name: "job", data }))),
    publish: (job) => queue.add("job", job),
    publishWithIds(jobs) {
      const only = jobs.length === 1 ? jobs[0] : undefined;
      if (only !== undefined) return queue.add("job", only, { jobId: idOf(only) });
      return queue.addBulk(
        jobs.map((data) => ({ name: "job", data, opts: { jobId: idOf(data) } })),
      );
    },
    async publishAndWait(job) {
      if (events === undefined) {
        events = new QueueEvents(name, { connection });
        await events.waitUntilReady();
      }
      const added = await queue.add("job", job, {
        jobId: idOf(job),
        removeOnComplete: AWAITED_JOBS_KEPT,
      });
      await added.waitUntilFinished(events, WAIT_MS_MAX);
    },
    publishDelayed: (job) => queue.add("job", job, delayUntil(job.atMs)),
    async fillDelayed(jobs) {
      const parkedAtMs = Date.now() + PARKED_MS;
      const [model, ...copies] = jobs.filter(({ atMs }) => atMs >= parkedAtMs);
      const real = jobs.filter(({ atMs }) => atMs < parkedAtMs).concat(model ?? []);
      const added = await queue.addBulk(
        real.map((data) => ({ name: "job", data, opts: delayUntil(data.atMs) })),
      );
      if (model === undefined) return;
      const laterMs = copies.map(({ atMs }) => atMs - model.atMs);
      await redis.call("EVAL", COPY_JOB, 0, `bull:${name}:`, added.at(-1)?.id, ...laterMs);
    },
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
