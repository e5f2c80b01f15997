/** Enqueues and handles jobs through one kind of call, with the client of this version or of a release. */
import { randomUUID } from "node:crypto";
import { argv } from "node:process";
import type * as NodeClient from "../../src/clients/node/index.ts";
import { CONCURRENCY } from "../peers/queues/loads.ts";
import { callsPerSecond } from "../support/latencies.ts";
import { cpuMicros } from "../support/usage.ts";
import { answerParent } from "./answer-parent.ts";

/** `beneath a queue` makes the same requests as `queue`, through a topic and a consumer. */
export type JobCalls = "queue" | "beneath a queue" | "with ids" | "without ids";

interface Jobs {
  add(data: object): Promise<unknown>;
  /** Resolves once every job is finished. */
  work(handle: (data: unknown) => void): Promise<void>;
}

const PADDING = "x".repeat(72);
const GROUP = "workers";

const [, , address = "", clientUrl] = argv;
const { connect } =
  clientUrl === undefined
    ? await import("../../src/clients/node/index.ts")
    : ((await import(clientUrl)) as typeof NodeClient);
const client = connect(address);
let jobs: Jobs;

async function open(calls: JobCalls): Promise<Jobs> {
  const name = calls.replaceAll(" ", "-");
  const concurrency = CONCURRENCY;
  if (calls === "queue") {
    const queue = await client.queue(name, { group: GROUP });
    return {
      add: (data) => queue.add(data),
      work: (handle) => queue.work((job) => handle(job.data), { concurrency, follow: false }).done,
    };
  }
  const retention = { ms: 7 * 86_400_000, keepUnfinished: true };
  await client.createTopic(
    name,
    calls === "beneath a queue" ? { priorities: true, retention } : {},
  );
  await client.createGroup(GROUP, { topic: name });
  const topic = client.topic(name);
  return {
    add:
      calls === "without ids"
        ? (data) => topic.produce({ value: JSON.stringify(data) })
        : (data) => topic.produce({ value: JSON.stringify(data) }, { jobId: randomUUID() }),
    work: (handle) =>
      topic
        .consumer(GROUP, { follow: false })
        .run((record) => handle(record.json()), { concurrency }),
  };
}

answerParent(
  {
    cpuMicros,
    open: async (calls: JobCalls) => void (jobs = await open(calls)),
    enqueue: (count: number) =>
      callsPerSecond(CONCURRENCY, count, (number) => jobs.add({ number, padding: PADDING })),
    async handle(count: number) {
      let handled = 0;
      await jobs.work(() => (handled += 1));
      if (handled !== count) throw new Error(`${handled} of ${count} jobs were handled`);
    },
  },
  () => client.close(),
);
