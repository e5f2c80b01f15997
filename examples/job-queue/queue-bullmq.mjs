import { Queue, QueueEvents, Worker } from "bullmq";

// Every job gets a number, because BullMQ runs jobs without a priority first.
const PRIORITIES = { high: 1, normal: 2, low: 3 };

export async function openQueue(connection, name) {
  // Otherwise, a job that has ended keeps its id.
  const defaultJobOptions = { removeOnComplete: true, removeOnFail: true };
  const queue = new Queue(name, { connection, defaultJobOptions });
  queue.setMaxListeners(0); // each wait adds a listener
  const events = new QueueEvents(name, { connection });
  await events.waitUntilReady();

  return {
    add(jobId, data, priority = "normal") {
      return queue.add("job", data, { jobId, priority: PRIORITIES[priority] });
    },
    async wait(job) {
      await job.waitUntilFinished(events, 60_000);
    },
    remove: async (jobId) => (await queue.remove(jobId)) === 1,
    waitingIds: async () => (await queue.getJobs(["prioritized"], 0, -1, true)).map(({ id }) => id),
    work(handle) {
      const worker = new Worker(name, async (job) => await handle(job.data), { connection });
      return () => worker.close();
    },
    close: () => Promise.all([queue.close(), events.close()]),
  };
}
