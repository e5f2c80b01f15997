export async function openQueue(client, name) {
  const queue = await client.queue(name);

  return {
    add(id, data, priority = "normal") {
      return queue.add(data, { id, priority });
    },
    async wait(job) {
      const { state, errorMessage } = await queue.wait(job.id, { timeoutMs: 60_000 });
      if (state !== "finished") throw new Error(errorMessage ?? `the job is ${state}`);
    },
    remove: (id) => queue.cancel(id),
    async waitingIds() {
      const ids = [];
      for await (const job of queue.list({ state: "waiting" })) ids.push(job.id);
      return ids;
    },
    work(handle) {
      const worker = queue.work((job) => handle(job.data), { attempts: 1, concurrency: 1 });
      return () => Promise.all([worker.close(), worker.done]);
    },
  };
}
