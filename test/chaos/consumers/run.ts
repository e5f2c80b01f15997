import { statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { Violation } from "../../../sim/checkers/index.ts";
import { below, chance, ProglogError, seededRandom } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import type { Client } from "../../../src/client/index.ts";
import type { Figures } from "../../prove/proof.ts";
import type { Stage } from "../faults/stage.ts";
import { Lab } from "../lab.ts";
import { Histories } from "../load/histories.ts";
import { Nemesis } from "../nemesis.ts";
import { countsOf, formed, MAIN } from "../run.ts";
import { waitUnless } from "../wait.ts";
import { Watch } from "../watch.ts";
import { judge } from "./judge.ts";
import type { Output } from "./judge.ts";
import { readNotes } from "./notes.ts";
import type { Numbered } from "./notes.ts";
import { Workers } from "./workers.ts";

export interface ConsumersChaosOptions {
  readonly seed: number;
  /** The duration of the faults. */
  readonly seconds: number;
  /** The kinds of faults besides the kills and pauses of workers. Default: all of `OUTAGES`. */
  readonly outages?: readonly string[];
  /** An empty folder. The logs of servers and workers, their notes and the faults stay there. */
  readonly folder: string;
}

export interface ConsumersChaos {
  readonly violations: readonly Violation[];
  readonly figures: Figures;
  /** The kinds of faults that this machine does not support, with what it lacks. */
  readonly missing: Readonly<Record<string, string>>;
}

const OUTAGES = [
  "kill",
  "kill-all",
  "pause",
  "partition",
  "one-way",
  "partial",
  "worker-partition",
];
const WORKER_FAULTS = ["worker-kill", "worker-pause", "worker-long-pause"];
const [TOPIC, GROUP, OUTPUTS] = ["orders", "billing", "invoices"];
const DEAD_LETTERS = `${TOPIC}.${GROUP}.dead`;
const WORKERS = 8;
const PARTITIONS = 4;
/** Few keys, so that a record often has a successor that could overtake it. */
const KEYS = 200;
const BURST_RECORDS = 40;
const BURST_MS = 200;
const CONSUMER = { leaseMs: 2_000, attempts: 3, backoff: { delayMsMin: 50, delayMsMax: 500 } };
const PATIENCE_MS = 180_000;
const LOOK_MS = 200;
/** The notes of about 50 calls. */
const PROGRESS_BYTES = 8_000;

/** Runs three servers and eight workers under load with faults, then checks the results. */
export async function runConsumersChaos(options: ConsumersChaosOptions): Promise<ConsumersChaos> {
  const { folder } = options;
  const lab = await Lab.open({
    folder,
    replicas: 3,
    main: MAIN,
    guests: WORKERS,
    segmentBytes: "1MiB",
  });
  const histories = new Histories();
  const watch = new Watch(lab, () => histories.journal.nowMs);
  try {
    for (const { at } of lab.core) lab.start(at);
    await formed(lab, watch);
    return await storm({ lab, watch, histories }, options);
  } finally {
    await watch.close();
    await lab.close();
  }
}

export function describeFigures(figures: Figures): string {
  const of = (name: string): string => (figures[name] ?? 0).toLocaleString("en");
  const percent = (100 * (figures["repeats"] ?? 0)) / (figures["records"] ?? 0);
  const faults = [...OUTAGES, ...WORKER_FAULTS].map((kind) => `${of(kind)} ${kind}`).join(", ");
  return (
    `${of("seconds")} s with faults (${faults}), ${of("leaderChanges")} changes of the leader; ` +
    `${of("records")} records, ${of("outputs")} outputs, ${of("deadLetters")} dead letters ` +
    `(${of("poison")} records always fail), ${of("failures")} failed calls; ${of("repeats")} repeats ` +
    `(${percent.toFixed(2)} %); ${of("overlaps")} handlers overlapped with another one after losing ` +
    `their lease, ${of("overlapsWithLater")} of them with a later record; all finished ` +
    `${of("finishedMs")} ms after the last fault`
  );
}

async function storm(
  stage: { readonly lab: Lab; readonly watch: Watch; readonly histories: Histories },
  { seed, seconds, outages = OUTAGES, folder }: ConsumersChaosOptions,
): Promise<ConsumersChaos> {
  const { lab, watch } = stage;
  await using client = lab.client();
  for (const topic of [TOPIC, OUTPUTS]) await client.createTopic(topic, { partitions: PARTITIONS });
  const notesFile = join(folder, "notes.jsonl");
  writeFileSync(notesFile, "");
  const settings = { notesFile, topic: TOPIC, group: GROUP, outputs: OUTPUTS, options: CONSUMER };
  await using workers = new Workers(lab, folder, settings);
  if (!(await untilIdle(lab, WORKERS))) {
    throw new Error(`the workers have not started: ${workers.surprises.join("\n")}`);
  }

  const over = new AbortController();
  const { signal } = over;
  const end = setTimeout(() => over.abort(), seconds * 1_000);
  // Otherwise a slow machine has no leader for the whole run, and the faults interrupt nothing.
  const before = (next: Stage): Promise<boolean> => {
    const { size } = statSync(notesFile);
    return next.until(() => statSync(notesFile).size >= size + PROGRESS_BYTES, PATIENCE_MS);
  };
  // Two of them, so that workers fail also while servers do.
  const nemeses = [outages, WORKER_FAULTS].map(
    (only, n) =>
      new Nemesis({ ...stage, seed: 2 * seed + n, only, more: workers.faults, before, signal }),
  );
  const producing = produce(client, seededRandom(seed), signal);
  let endedMs = 0;
  const faults = Promise.all(nemeses.map((nemesis) => nemesis.run()));
  try {
    await Promise.all([producing, faults.then(() => (endedMs = performance.now()))]);
  } finally {
    clearTimeout(end);
    over.abort();
    await faults;
  }
  const events = nemeses.flatMap(({ events }) => events).sort((a, b) => a.beganMs - b.beganMs);
  writeFileSync(join(folder, "faults.json"), JSON.stringify(events, null, 2));
  const isFinished = await untilIdle(lab, 0);
  const finishedMs = Math.round(performance.now() - endedMs);
  await workers.stop();

  const { acknowledged, poison } = await producing;
  const outputs = await readValues<Output>(client, OUTPUTS);
  const deadLetters = await readValues<Numbered>(client, DEAD_LETTERS);
  const notes = readNotes(notesFile);
  const { attempts } = CONSUMER;
  const { violations, ...counts } = judge({ acknowledged, notes, outputs, deadLetters, attempts });
  const surprises = [...lab.surprises, ...workers.surprises];
  if (!isFinished) surprises.push(`records are unfinished ${finishedMs} ms after the last fault`);
  return {
    violations: [...surprises.map((message) => ({ rule: "surprise", message })), ...violations],
    missing: Object.fromEntries(nemeses.flatMap(({ missing }) => Object.entries(missing))),
    figures: {
      seconds,
      records: [...acknowledged.values()].reduce((sum, count) => sum + count, 0),
      poison,
      outputs: outputs.length,
      deadLetters: deadLetters.length,
      leaderChanges: watch.leaderships.length - 1,
      finishedMs,
      ...counts,
      ...countsOf(events.map(({ kind }) => kind)),
    },
  };
}

/** Appends records that tell the handler what to do. Resolves when all are acknowledged. */
async function produce(
  client: Client,
  random: Random,
  signal: AbortSignal,
): Promise<{ readonly acknowledged: ReadonlyMap<string, number>; readonly poison: number }> {
  const topic = client.topic(TOPIC, { partition: "all" });
  await using producer = topic.producer({ deliveryTimeoutMs: PATIENCE_MS });
  const counts = new Map<string, number>();
  const acks: Promise<unknown>[] = [];
  let poison = 0;
  while (!signal.aborted) {
    for (let left = BURST_RECORDS; left > 0; left--) {
      const key = `key-${below(random, KEYS)}`;
      const number = counts.get(key) ?? 0;
      counts.set(key, number + 1);
      // Some handlers need an extension of their lease, and are running when a fault begins.
      const workMs = chance(random, 0.005) ? 1.5 * CONSUMER.leaseMs : 10 * below(random, 3);
      const fails = chance(random, 0.001) ? "always" : chance(random, 0.02) ? "once" : "never";
      if (fails === "always") poison++;
      const { ack } = await producer.send({
        key,
        value: JSON.stringify({ key, number, workMs, fails }),
      });
      // The rejection is reported below.
      ack.catch(() => undefined);
      acks.push(ack);
    }
    await waitUnless(BURST_MS, signal);
  }
  await Promise.all(acks);
  return { acknowledged: counts, poison };
}

/**
 * Waits until the group has no unfinished records, and so many workers. Returns false if it makes no
 * progress: on a busy machine, the backlog of a long run can take any time.
 */
async function untilIdle(lab: Lab, workersMin: number): Promise<boolean> {
  await using operator = lab.operator();
  let [lagMin, progressMs] = [Infinity, performance.now()];
  while (performance.now() - progressMs < PATIENCE_MS) {
    const group = await operator.ask("DescribeGroup", { group: GROUP }).catch(() => undefined);
    const { lagRecords = Infinity, workers = [] } = group?.topics[0] ?? {};
    if (lagRecords === 0 && workers.length >= workersMin) return true;
    if (lagRecords < lagMin) [lagMin, progressMs] = [lagRecords, performance.now()];
    await sleep(LOOK_MS);
  }
  return false;
}

/** Empty if the topic does not exist, as that of the dead letters before the first one. */
async function readValues<Value>(client: Client, name: string): Promise<Value[]> {
  const values: Value[] = [];
  try {
    const topic = client.topic(name, { partition: "all" });
    for await (const record of topic.records({ from: "start", consistency: "linearizable" })) {
      values.push(JSON.parse(record.text()) as Value);
    }
  } catch (error) {
    if (ProglogError.from(error).code !== "UNKNOWN_LOG") throw error;
  }
  return values;
}
