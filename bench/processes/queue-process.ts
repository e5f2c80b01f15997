import { argv } from "node:process";
import { DelayLoads } from "../peers/queues/delay-loads.ts";
import { Loads } from "../peers/queues/loads.ts";
import type { Backlog, Drain, Enqueue, Stream } from "../peers/queues/loads.ts";
import { LoneLoads } from "../peers/queues/lone-loads.ts";
import type { QueuePlace } from "../peers/queues/queue.ts";
import { type SystemName, SYSTEMS } from "../peers/queues/systems.ts";
import { answerParent } from "./answer-parent.ts";

/** The producer and the worker of one system. Each call names a queue, which its first call creates. */
const system = argv[2] as SystemName;
const place = JSON.parse(argv[3] ?? "{}") as QueuePlace;
const queues = new Map<string, Loads>();
const loneQueues = new Map<string, LoneLoads>();
let delays: DelayLoads | undefined;

async function on(name: string): Promise<Loads> {
  const loads = queues.get(name) ?? new Loads(await SYSTEMS[system].open(place, name));
  queues.set(name, loads);
  return loads;
}

answerParent(
  {
    fill: async ([name, backlog]: [string, Backlog]) => (await on(name)).fill(backlog),
    enqueueWithIds: async ([name, enqueue]: [string, Enqueue]) =>
      (await on(name)).enqueueWithIds(enqueue),
    drain: async ([name, drain]: [string, Drain]) => (await on(name)).drain(drain),
    warmUp: async ([name, seconds]: [string, number]) => (await on(name)).warmUp(seconds),
    stream: async ([name, stream]: [string, Stream]) => (await on(name)).stream(stream),
    lone: async ([name, load, argument]: [string, keyof LoneLoads, never]) => {
      const loads = loneQueues.get(name) ?? new LoneLoads(await SYSTEMS[system].open(place, name));
      loneQueues.set(name, loads);
      return loads[load](argument);
    },
    delayed: async ([load, argument]: [keyof DelayLoads, never]) => {
      delays ??= new DelayLoads(await SYSTEMS[system].open(place, "later"));
      return delays[load](argument);
    },
  },
  () => Promise.resolve(),
);
