/** Ways to use the types of 0.8.0 that its manual does not show. This file must compile with that release. */
import type * as node from "proglog";
import type { Delivery, JobInfo, JobReference, JobState, Topic, WholeTopic } from "proglog";
import type * as web from "proglog/browser";

declare const topic: Topic;
declare const whole: WholeTopic;
declare const typed: node.TypedLog<{ to: string }>;
declare const typedWhole: node.TypedTopic<number>;
declare const page: web.HttpLog;
declare const wholePage: web.WholeTopic;
declare const reference: JobReference;
declare const jobId: string | undefined;
declare const flag: boolean;
const record = { value: "a" };

export async function readResults(): Promise<(number | string | boolean | undefined)[]> {
  const delayed = await topic.produce(record, { delayMs: 1 });
  const job = await topic.produce(record, { jobId, dedupeId: "a" });
  const producer: node.Producer = topic.producer();
  // @ts-expect-error A delayed job has no offset yet.
  job.offset satisfies number;
  // @ts-expect-error The option is misspelt.
  await topic.produce(record, { jobId, delayMS: 1 });
  return [
    delayed.receipt,
    delayed.cron,
    job.offset,
    job.term,
    (await whole.produce(record, { priority: "high", delayMs: 1 })).partition,
    (await typed.produce({ to: "a" }, { jobId: 1, at: 0 })).timestampMs,
    (await typedWhole.produce(1, { jobId: 1, dedupeId: "a" })).offset,
    (await page.produce(record, { jobId: 1, dedupeId: "a" })).offset,
    (await wholePage.produce(record, { jobId: 1, delayMs: 1 })).offset,
    (await topic.produce(record)).partition,
    (await topic.produce(record, { priority: "low" })).partition,
    (await typed.produce({ to: "a" })).partition,
    (await typed.delete("k")).partition,
    (await page.produce(record, { priority: "low" })).partition,
    (await page.produce(record, { jobId: 1 })).duplicate satisfies boolean,
    (await wholePage.produce(record, { jobId: 1 })).duplicate satisfies boolean,
    (await (await producer.send(record, { priority: "high" })).ack).partition,
    (await (await typed.producer().send({ to: "a" })).ack).partition,
  ];
}

export async function narrowStatuses(): Promise<void> {
  const delayed = await topic.produce(record, { delayMs: 1 });
  const statuses = [
    await topic.jobState("g", { jobId: "a" }),
    await topic.jobState("g", reference),
    await topic.jobState("g", { offset: 0, receipt: "r" }),
    await topic[flag ? "jobState" : "waitForJob"]("g", { jobId: "a" }),
    await topic.waitForJob("g", delayed),
    await topic.waitForJob("g", flag ? delayed : await topic.produce(record)),
    await topic.waitForJob("g", await topic.produce(record, { jobId })),
    await whole.waitForJob("g", await whole.produce(record, { priority: "high" })),
    await typed.jobState("g", await typed.produce({ to: "a" }, { jobId: 1, key: "k" })),
    await typedWhole.jobState("g", await typedWhole.produce(1, { jobId: 1 })),
    await page.waitForJob("g", await page.produce(record, { jobId: 1 })),
    await wholePage.jobState("g", await wholePage.produce(record, { jobId: 1 })),
  ];
  for await (const job of topic.jobs("g", { state: "dead" })) {
    const status = await topic.jobState("g", job);
    if (status.state === "dead") status.letterOffset satisfies number;
  }
  for (const status of statuses) {
    if (status.state === "dead") status.letterOffset satisfies number;
    if (status.state === "finished") status.offset satisfies number;
    if (status.state === "retrying") status.nextAttemptAt satisfies Date;
  }
  const ofPosition = await topic.jobState("g", { offset: 0 });
  void [ofPosition.state === "cancelled", ofPosition.progress, ofPosition.letterOffset];
  // @ts-expect-error The field is misspelt.
  await topic.jobState("g", { offset: 0, partiton: 1 });
}

export async function declareStatuses(): Promise<JobInfo> {
  const status: JobInfo = await topic.waitForJob("g", await topic.produce(record));
  const all: JobInfo[] = [await page.jobState("g", { offset: 0 })];
  const last: JobInfo | undefined = flag ? undefined : await topic.jobState("g", { offset: 0 });
  all.push(last ?? status, await whole.jobState("g", { offset: 0 }));
  return typed.jobState("g", { offset: 0 });
}

export async function lookUp<Row extends JobReference>(row: Row): Promise<JobInfo> {
  const status = await topic.jobState("g", row);
  return status.state === "dead" ? topic.jobState("g", row) : topic.waitForJob("g", row);
}

export async function lettersOf<Row extends JobReference, Listed extends node.Job>(
  rows: Row[],
  listed: Listed,
  either: { offset: number } | { jobId: string },
): Promise<number[]> {
  const statuses = await Promise.all(rows.map((row) => whole.jobState("g", row)));
  statuses.push(await whole.jobState("g", listed), await whole.jobState("g", either));
  const ofListed = await whole.jobState("g", listed);
  ofListed satisfies JobInfo;
  return statuses.flatMap((status) => (status.state === "dead" ? [status.letterOffset] : []));
}

export function lookUpColumn<Row extends Record<Key, JobReference>, Key extends string>(
  row: Row,
  key: Key,
): Promise<JobInfo> {
  return topic.jobState("g", row[key]);
}

/** The upgrade notes recommend this argument. */
export async function chainLookups(): Promise<(JobInfo | undefined)[]> {
  const job: JobReference = await topic.produce(record);
  const caught = await topic.waitForJob("g", job).catch(() => undefined);
  const ended = await topic.waitForJob("g", job).finally(() => {});
  const first = await Promise.race([topic.waitForJob("g", job), page.waitForJob("g", job)]);
  const all = await Promise.all(
    [0].map((offset) => topic.jobState("g", { offset } as JobReference)),
  );
  return [caught, ended, first, ...all];
}

export async function useAnyTopic(any: Topic | WholeTopic | web.HttpLog | web.WholeTopic) {
  const job = await any.produce(record, { jobId: "a" });
  const status = await any.waitForJob("g", { jobId: "a" });
  if (status.state === "dead") status.letterOffset satisfies number;
  return [job.receipt, (await any.produce(record, { jobId: "a", delayMs: 1 })).offset];
}

export const labels: Record<JobState, number> = {
  waiting: 0,
  active: 1,
  retrying: 2,
  finished: 3,
  dead: 4,
  cancelled: 5,
  unknown: 6,
};

declare function infoOf(group: string, job: JobReference): Promise<JobInfo>;
export const jobStubs: Pick<Topic, "jobState" | "waitForJob" | "cancelJob"> = {
  jobState: async (group, job) => ({ state: job.jobId === "a" ? "cancelled" : "unknown" }),
  waitForJob: infoOf,
  cancelJob: async (group, job) => job.receipt !== undefined,
};
export const forwardingStubs: Topic["waitForJob"][] = [
  (group: string, job: JobReference) => whole.waitForJob(group, job),
  async (group: string, job: JobReference) => await topic.waitForJob(group, job),
  (group) => topic.waitForJob(group, { jobId: "a" }),
  () => new Promise((resolve) => resolve({ state: "cancelled" })),
];
export const statePort: { jobState: typeof infoOf } = topic;

export function handle(delivery: Delivery, ofTyped: node.TypedDelivery<number>): void {
  delivery.progress(delivery.jobId);
  ofTyped.progress(1);
  delivery.produce(typed, { to: "a" }, { key: "k", jobId: 1 });
  delivery.produce<typeof typed>(typed, { to: "a" });
  ofTyped.produce(typedWhole, 1, { priority: "high" });
  delivery.cancel(typed, "a");
  ofTyped.cancel(flag ? "mails" : typedWhole, "a");
  // @ts-expect-error The value does not fit the topic.
  delivery.produce(typed, { to: 1 });
  // @ts-expect-error An untyped topic must be passed by its name.
  delivery.produce(topic, record);
  // @ts-expect-error The same goes for a cancellation.
  delivery.cancel(topic, "a");
}

export const deliveryStubs: Pick<Delivery, "produce" | "cancel"> = {
  produce: (target: string | node.OutputTopic, value: unknown) => void [target, value],
  cancel: (target: string | node.OutputTopic) => void target,
};
declare const delivery: Delivery;
export const cancel: (target: string | node.OutputTopic, id: string) => void = delivery.cancel;
export const outputPort: { produce: (target: typeof typed, value: { to: string }) => void } =
  delivery;

export function replace<Target extends node.OutputTopic>(
  target: Target,
  value: Parameters<Target["toRecord"]>[0],
): void {
  delivery.cancel(target, "a");
  delivery.produce(target, value);
}
export function cancelIn<Mails extends typeof typed, Either extends string | node.OutputTopic>(
  mails: Mails,
  either: Either,
): void {
  delivery.cancel(mails, "a");
  delivery.cancel(either, "a");
}

/** A library's declarations must be able to name these types. */
export const inferred = {
  job: topic.produce(record, { jobId }),
  delayed: topic.produce(record, { jobId, delayMs: 1 }),
  status: topic.jobState("g", { jobId }),
  waitForJob: page.waitForJob.bind(page),
};
void inferred.waitForJob("g", { jobId });

export async function mixTopics(ids: string[]) {
  const lookups: Pick<Topic, "jobState" | "cancel" | "reschedule" | "tryCancel">[] = [typed, page];
  let status = await topic.jobState("g", { jobId: "a" });
  status = await typed.jobState("g", { jobId: "a" });
  const counts = { waiting: 0, active: 0, retrying: 0, dead: 0 };
  const stub: Pick<Topic, "cancel" | "pending" | "jobs"> = {
    cancel: async (id) => void ids.push(id),
    pending: (id, options) => topic.pending(id.trim(), options),
    jobs: (group, options) => {
      counts[options.state] += 1;
      return topic.jobs(group, options);
    },
  };
  const id: Parameters<Topic["reschedule"]>[0] = "a";
  const cancel: (id: string) => Promise<void> = topic.cancel.bind(topic);
  await Promise.all(ids.map((each) => topic.tryCancel(each)));
  return [lookups.length, status.state, Object.keys(stub), id.length, typeof cancel];
}
