import {
  below,
  chance,
  type JobRunner,
  ProglogError,
  sameThread,
  sleep,
} from "../../src/base/index.ts";
import type { ReplicaMachine } from "../replica/machine.ts";
import type { Client } from "./bucket.ts";

/** A job waits up to this long for its thread, and its answer for the event loop. The log goes on meanwhile. */
const MESSAGE_MS_MAX = 30;
/** The share of jobs whose thread dies after their work, before it has answered. */
const DEATHS = 0.02;
/** With the higher one, objects of jobs and of the event loop follow each other. */
const BYTES_MIN = [0, 2_000] as const;

/** In half of the runs, lets a machine's store be used by the jobs of the archive. `count` gets the name of each. */
export function withThreads(
  store: Client,
  machine: ReplicaMachine,
  count: (name: string) => void,
): Client {
  const { world } = machine;
  const ofRun = world.random("threads");
  if (chance(ofRun, 0.5)) return store;
  const { clock, life } = machine.process;
  const random = world.random(`threads of ${machine.number} in life ${life}`);
  const message = (): Promise<void> => sleep(clock, below(random, MESSAGE_MS_MAX));
  const jobs: JobRunner = {
    async run(job, input, options) {
      await message();
      const output = await sameThread.run(job, input, options);
      await message();
      if (chance(random, DEATHS)) throw new ProglogError("UNAVAILABLE", "the thread has ended");
      count(job.name);
      return output;
    },
  };
  return withJobs(store, machine, jobs, BYTES_MIN[below(ofRun, 2)] as number);
}

/** Lets `jobs` build the objects of at least `bytesMin` bytes. */
export function withJobs(
  store: Client,
  machine: ReplicaMachine,
  jobs: JobRunner,
  bytesMin: number,
): Client {
  const { clock } = machine.process;
  store.threads = {
    jobs,
    address: () => Promise.resolve({ kind: "simulated", store, clock }),
    simulated: { disk: machine.disk, bytesMin },
  };
  return store;
}
