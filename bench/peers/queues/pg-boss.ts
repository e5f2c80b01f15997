import { POSTGRES_USER } from "../postgres.ts";
import { importInstalled } from "../programs.ts";
import { HOST, type Job, type Queue, type QueuePlace } from "./queue.ts";

/** The used part of the package `pg-boss`. */
interface Boss {
  start(): Promise<unknown>;
  createQueue(name: string, options: object): Promise<unknown>;
  insert(name: string, jobs: readonly object[]): Promise<unknown>;
  send(name: string, job: Job, options: object): Promise<unknown>;
  getDb(): { executeSql(text: string): Promise<unknown> };
  work(
    name: string,
    options: object,
    handler: (jobs: readonly { readonly data: Job }[]) => Promise<void>,
  ): Promise<unknown>;
  offWork(name: string, options: { wait: true }): Promise<unknown>;
}

/** The shortest interval that it allows. After a full batch, it does not wait. */
const POLL_SECONDS = 0.5;

export async function openPgBoss({ port, folder }: QueuePlace, name: string): Promise<Queue> {
  const { PgBoss } = (await importInstalled(folder, "pg-boss")) as {
    PgBoss: new (options: object) => Boss;
  };
  const boss = new PgBoss({
    host: HOST,
    port,
    user: POSTGRES_USER,
    database: "postgres",
    useListenNotify: true,
  });
  await boss.start();
  await boss.createQueue(name, { policy: "key_strict_fifo", notify: true });
  // Delayed jobs need no order by key, so they get the standard policy.
  await boss.createQueue(`${name}-delayed`, {});
  return {
    // The jobs of one call have the same time, and so no order: their keys must differ.
    fill: (jobs) =>
      boss.insert(
        name,
        jobs.map((data) => ({ data, singletonKey: data.key })),
      ),
    // Without statistics, PostgreSQL plans its queries for an empty table.
    filled: () => boss.getDb().executeSql("analyze"),
    publish: (job) => boss.send(name, job, { singletonKey: job.key }),
    publishDelayed: (job) => boss.send(`${name}-delayed`, job, { startAfter: new Date(job.atMs) }),
    async work(handle, { concurrency }) {
      const options = {
        batchSize: concurrency,
        burstWhenBatchFull: true,
        pollingIntervalSeconds: POLL_SECONDS,
        notifyPollingIntervalSeconds: POLL_SECONDS,
      };
      await boss.work(name, options, (jobs) => {
        for (const { data } of jobs) handle(data);
        return Promise.resolve();
      });
      return async () => {
        await boss.offWork(name, { wait: true });
        return performance.now();
      };
    },
  };
}
