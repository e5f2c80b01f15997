const GROUP = "workers";

export async function openQueue(client, name) {
  const retention = { ms: 86_400_000, keepUnfinished: true };
  await client.createTopic(name, { ifMissing: true, priorities: true, retention });
  const topic = client.topic(name);
  // cancelJob needs the group, even if no worker has started yet.
  await client.createGroup(GROUP, { topic: name });

  return {
    add(jobId, data, priority = "normal") {
      return topic.produce({ value: JSON.stringify(data) }, { jobId, priority });
    },
    async wait(job) {
      const { state, error } = await topic.waitForJob(GROUP, job, { timeoutMs: 60_000 });
      if (state !== "finished") throw new Error(error ?? `the job is ${state}`);
    },
    remove: (jobId) => topic.cancelJob(GROUP, { jobId }),
    async waitingIds() {
      const ids = [];
      for await (const job of topic.jobs(GROUP, { state: "waiting" })) ids.push(job.jobId);
      return ids;
    },
    work(handle) {
      const consumer = topic.consumer(GROUP, { attempts: 1 });
      const running = consumer.run((record) => handle(record.json()), { concurrency: 1 });
      return () => Promise.all([consumer.close(), running]);
    },
  };
}
