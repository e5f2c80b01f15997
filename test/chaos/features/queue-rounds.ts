/** For features that use a new `client.queue()` in each round. */
import { deadTopicOf, outcomesTopicOf } from "../../../src/base/index.ts";
import type { Queue, QueueWorker } from "../../../src/clients/node/index.ts";
import { waitUnless } from "../wait.ts";
import type { Scene } from "./feature.ts";
import { deleteTopic, persist } from "./rounds.ts";

const REST_MS = 2_000;
const WAIT_MS = 5_000;
/** Longer than an outage, because a call that was given up could add a job after the first one has ended. */
const CALL_MS = 120_000;
/** With unlimited attempts, a job does not die of the leases that the faults make expire. */
export const WORKER = {
  ...{ concurrency: 4, leaseMs: 5_000, attempts: Infinity },
  backoff: { delayMsMin: 100, delayMsMax: 500 },
  onError: () => undefined,
};

/** Release 0.9.0 stores no outcomes, so a queue with `outcomes` waits for the upgrade. */
export async function inNewQueues(
  scene: Scene,
  { prefix, outcomes }: { readonly prefix: string; readonly outcomes?: true },
  round: (scene: Scene, queue: Queue<number>) => Promise<void>,
): Promise<void> {
  await using client = scene.lab.client(CALL_MS, Infinity);
  for (let number = 0; !scene.signal.aborted; number++) {
    await waitUnless(REST_MS, scene.signal);
    if (outcomes && !scene.lab.isUpgraded) continue;
    const topic = `${prefix}-${number}`;
    const queue: Queue<number> = await persist(scene, () => client.queue(topic, { outcomes }));
    await round(scene, queue);
    const group = { topic, name: queue.group };
    for (const name of [topic, deadTopicOf(group), ...(outcomes ? [outcomesTopicOf(group)] : [])]) {
      await deleteTopic(scene, client, name);
    }
  }
}

/**
 * Returns whether the jobs that have ended since this call may be forgotten, as they are after a day. A job is also a
 * day old if it has ended under a clock that was a day behind.
 */
export function watchExpiry({ lab }: Scene): () => boolean {
  const sinceMs = performance.now();
  return () => lab.dayOffUntilMs >= sinceMs;
}

/** Fails if the worker does, and then closes it. */
export async function whileWorking<T>(worker: QueueWorker, steps: () => Promise<T>): Promise<T> {
  const result = steps();
  try {
    return await Promise.race([result, worker.done.then(() => result)]);
  } finally {
    await worker.close({ timeoutMs: 0 }).catch(() => undefined);
  }
}

export function endsOf(
  scene: Scene,
  queue: Queue<number>,
  jobs: readonly { readonly id: string }[],
): Promise<string[]> {
  const options = { timeoutMs: WAIT_MS };
  const endOf = async (jobId: string): Promise<string> => {
    const { state } = await queue.wait(jobId, options);
    return state;
  };
  return Promise.all(jobs.map(({ id }) => persist(scene, () => endOf(id))));
}
