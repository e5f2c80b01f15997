/** Runs a worker until these jobs have finished. Returns the ids that waited, and the data that was handled. */
async function finish(queue, jobs, whileActive = () => {}) {
  // Wait before the worker starts: BullMQ cannot wait for a job that it has already removed.
  const finished = Promise.allSettled(jobs.map((job) => queue.wait(job)));
  const waiting = await queue.waitingIds();
  const handled = [];
  const stop = queue.work(async (data) => {
    handled.push(data);
    await whileActive();
  });
  const succeeded = (await finished).filter(({ status }) => status === "fulfilled").length;
  await stop();
  return { waiting, handled, succeeded };
}

const THUMBNAILS = Array.from({ length: 50 }, (_, at) => `thumbnail-${at}`);

export const scenarios = [
  {
    name: "ten simultaneous requests share one computation",
    async run(queue) {
      const requests = Array.from({ length: 10 }, () => queue.add("report-ada", "report"));
      return finish(queue, await Promise.all(requests));
    },
    expected: { waiting: ["report-ada"], handled: ["report"], succeeded: 10 },
  },
  {
    name: "a stale result is computed again",
    async run(queue) {
      const before = await finish(queue, [await queue.add("report-ada", "draft")]);
      const after = await finish(queue, [await queue.add("report-ada", "edited")]);
      return [before, after];
    },
    expected: [
      { waiting: ["report-ada"], handled: ["draft"], succeeded: 1 },
      { waiting: ["report-ada"], handled: ["edited"], succeeded: 1 },
    ],
  },
  {
    name: "a job that an operator removes never runs",
    async run(queue) {
      await queue.add("export-1", "unwanted");
      const later = await queue.add("export-2", "wanted");
      const removed = await queue.remove("export-1");
      return { removed, ...(await finish(queue, [later])) };
    },
    expected: { removed: true, waiting: ["export-2"], handled: ["wanted"], succeeded: 1 },
  },
  {
    name: "an urgent job overtakes 50 others",
    async run(queue) {
      const jobs = [];
      for (const id of THUMBNAILS) jobs.push(await queue.add(id, id, "low"));
      jobs.push(await queue.add("avatar", "avatar", "high"));
      return finish(queue, jobs);
    },
    expected: {
      waiting: ["avatar", ...THUMBNAILS],
      handled: ["avatar", ...THUMBNAILS],
      succeeded: 51,
    },
  },
  {
    name: "a scan blocks its id while it runs, and frees it afterwards",
    async run(queue) {
      const addTooEarly = () => queue.add("scan", "too early");
      const first = await finish(queue, [await queue.add("scan", "first")], addTooEarly);
      const second = await finish(queue, [await queue.add("scan", "second")]);
      return [first, second];
    },
    expected: [
      { waiting: ["scan"], handled: ["first"], succeeded: 1 },
      { waiting: ["scan"], handled: ["second"], succeeded: 1 },
    ],
  },
];
