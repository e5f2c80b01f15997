import { setTimeout as sleep } from "node:timers/promises";
import { below, seededRandom } from "../../../src/base/index.ts";
import { type Client, connect } from "../../../src/clients/node/index.ts";
import { Acks } from "../support/acks.ts";
import { ClusterProcesses } from "../support/cluster.ts";

export const KINDS = ["loop", "concurrent", "producer", "worker"] as const;
type Kind = (typeof KINDS)[number];
type Load = (client: Client, onAck: () => void, signal: AbortSignal) => Promise<unknown>;

const BETWEEN_CALLS_MS = 20;
const CONCURRENT_CALLS = 8;
/** More than a worker can have taken before a freeze. */
const ACKS_AFTER = 20;
/** A freeze begins at a random point of the client's intervals. */
const CALM_MS_MAX = 1_000;

async function repeat(call: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    await call();
    await sleep(BETWEEN_CALLS_MS);
  }
}

const LOADS: Readonly<Record<Kind, Load>> = {
  loop: (client, onAck, signal) =>
    repeat(() => client.topic("jobs").produce({ value: "a" }).then(onAck), signal),
  concurrent: (client, onAck, signal) => {
    const call = (): Promise<void> => client.produce({ value: "a" }).then(onAck);
    return Promise.all(Array.from({ length: CONCURRENT_CALLS }, () => repeat(call, signal)));
  },
  producer: async (client, onAck, signal) => {
    await using producer = client.producer();
    await repeat(async () => (await producer.send({ value: "a" })).ack.then(onAck), signal);
  },
  worker: (client, onAck, signal) =>
    client
      .topic("jobs")
      .consumer("workers", { closeSignal: signal })
      .run(onAck, { onError: () => undefined }),
};

/**
 * Repeatedly freezes the leader until every kind of call succeeds again. Each kind has its own client,
 * and the worker handles the records of the loop. Returns the longest pause around each freeze.
 */
export async function freezeLeaders(
  folder: string,
  freezes: number,
  seed: number,
): Promise<Record<Kind, number[]>> {
  const random = seededRandom(seed);
  const pausesMs: Record<Kind, number[]> = { loop: [], concurrent: [], producer: [], worker: [] };
  await using cluster = await ClusterProcesses.start({ folder });
  const address = cluster.addresses.join(",");
  await using admin = connect(address);
  await admin.createTopic("jobs");
  const over = new AbortController();
  const loads = KINDS.map((kind) => ({ kind, acks: new Acks() }));
  const running = Promise.all(
    loads.map(async ({ kind, acks }) => {
      await using client = connect(address);
      await LOADS[kind](client, acks.take, over.signal);
    }),
  );
  // `progress` reports a failure. An unhandled one would end this process and leave the servers running.
  running.catch(() => undefined);
  const progress = (): Promise<unknown> =>
    Promise.race([Promise.all(loads.map(({ acks }) => acks.more(ACKS_AFTER))), running]);
  try {
    for (let freeze = 0; freeze < freezes; freeze++) {
      await cluster.untilVoters(cluster.count);
      await progress();
      await sleep(below(random, CALM_MS_MAX));
      const leader = cluster.server(await cluster.leader());
      for (const { acks } of loads) acks.restart();
      leader.signal("SIGSTOP");
      await progress().finally(() => leader.signal("SIGCONT"));
      for (const { kind, acks } of loads) pausesMs[kind].push(acks.longestMs);
    }
  } finally {
    over.abort();
    await running;
  }
  return pausesMs;
}
