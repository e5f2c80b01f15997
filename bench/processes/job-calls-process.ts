/** Enqueues and handles jobs through one kind of call, with the client of this version or of a release. */
import { randomUUID } from "node:crypto";
import { argv } from "node:process";
import type * as NodeClient from "../../src/clients/node/index.ts";
import { CONCURRENCY } from "../peers/queues/loads.ts";
import { callsPerSecond } from "../support/latencies.ts";
import { cpuMicros } from "../support/usage.ts";
import { answerParent } from "./answer-parent.ts";

export type JobCalls = "with ids" | "without ids";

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
  await client.createTopic(name);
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
