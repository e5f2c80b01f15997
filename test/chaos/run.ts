import { setMaxListeners } from "node:events";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { inspect } from "node:util";
import type { Violation } from "../../sim/checkers/index.ts";
import { seededRandom } from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { MAIN } from "../system/support/agent.ts";
import { installRelease } from "../system/upgrade/upgrade.ts";
import { heal } from "./drain.ts";
import type { FaultEvent } from "./faults/stage.ts";
import type { Part, Scene } from "./features/feature.ts";
import { FEATURES } from "./features/index.ts";
import { oldestCalls } from "./features/rounds.ts";
import { stopLateFetchers } from "./features/kafkajs-stop.ts";
import { Lab } from "./lab.ts";
import { Histories } from "./load/histories.ts";
import type { Journal } from "./load/journal.ts";
import { Pace } from "./load/pace.ts";
import { Nemesis } from "./nemesis.ts";
import { checkMinimums, checkVacuity, figuresOf, secondRows } from "./outcome.ts";
import type { Figures, Outcome } from "./outcome.ts";
import { plantedMain } from "./planted.ts";
import { watchForStall } from "./stall.ts";
import { waitUnless } from "./wait.ts";
import { BUSY_MACHINE, IDLE_MACHINE, TICK_MS, Waits } from "./waits.ts";
import { Watch } from "./watch.ts";
import type { Wires } from "./wires.ts";

export interface RunOptions {
  readonly seed: number;
  readonly minutes: number;
  readonly replicas: number;
  /** The name of a planted bug. With one, the faults end at the first violation. */
  readonly bug?: string | undefined;
  /** Kinds of faults. Default: all. */
  readonly only?: readonly string[] | undefined;
  /** Default: network namespaces if this machine supports them, otherwise proxies. */
  readonly wires?: Wires["kind"] | undefined;
  /** Other programs use the processors, so clients may wait much longer. */
  readonly isBusy?: boolean | undefined;
  /** The servers keep only a few segments on their disks. */
  readonly isTiered?: boolean | undefined;
  /** An empty folder on a disk. The servers' logs stay there. */
  readonly folder: string;
  /** Cancels the run without a result. */
  readonly signal?: AbortSignal | undefined;
  readonly progress?: ((line: string) => void) | undefined;
}

stopLateFetchers();
const FORMED_PATIENCE_MS = 120_000;
const WRITERS_PATIENCE_MS = 90_000;
/** A run on a slow machine continues until enough has happened, but not for longer than this. */
const OVERTIME_MS_MAX = 600_000;
const OVERTIME_LOOK_MS = 1_000;
const OVERTIME_REPORT_MS = 60_000;
/** Far longer than the synchronous comparison of the servers' files after a long run. */
const STALL_MS_MAX = 300_000;

/** Runs servers under load with faults, then checks the results. */
export async function run(options: RunOptions): Promise<Outcome> {
  const { replicas, folder, bug, isTiered } = options;
  const main = bug === undefined ? MAIN : await plantedMain(bug, join(folder, "planted"));
  const isUpgrade = options.only?.includes("upgrade") ?? true;
  const release = isUpgrade ? installRelease(join(folder, "release")) : undefined;
  const releaseMain = release?.main;
  const lab = await Lab.open({
    folder,
    replicas,
    main,
    releaseMain,
    isTiered,
    wires: options.wires,
  });
  const parts: Part[] = [];
  using _stallWatch = watchForStall(STALL_MS_MAX);
  try {
    return await Promise.race([storm(lab, parts, options), ended(options.signal)]);
  } finally {
    try {
      for (const part of parts) await part.close?.();
    } finally {
      await lab.close();
    }
  }
}

/** Rejects when the signal is aborted, and never resolves. */
function ended(signal: AbortSignal | undefined): Promise<never> {
  return new Promise((_, reject) => {
    signal?.addEventListener("abort", () => reject(new Error("the run was cancelled")));
  });
}

/** Adds the parts of the features to `parts`, for the caller to close. */
async function storm(lab: Lab, parts: Part[], options: RunOptions): Promise<Outcome> {
  const { seed, minutes, only, bug, replicas } = options;
  for (const { at } of lab.core) lab.start(at);
  const histories = new Histories();
  const { journal } = histories;
  const watch = new Watch(lab, () => journal.nowMs);
  const waits = new Waits(journal, options.isBusy === true ? BUSY_MACHINE : IDLE_MACHINE);
  const faultsOver = new AbortController();
  const loadOver = new AbortController();
  setMaxListeners(0, faultsOver.signal, loadOver.signal);
  const hasFault = (kind: string): boolean => only?.includes(kind) ?? true;
  const scene = sceneOf(
    { lab, histories, journal, waits, watch, hasFault, signal: loadOver.signal },
    seed,
  );
  const runMs = minutes * 60_000;
  const tell = (text: string): void =>
    options.progress?.(`${(journal.nowMs / 1_000).toFixed(1)} s: ${text}`);
  journal.onViolation = ({ rule, message }) => {
    tell(`${rule}: ${message}`);
    if (bug !== undefined) faultsOver.abort();
  };
  const onEvent = ({ kind, target, beganMs }: FaultEvent): void =>
    tell(
      `${kind} of ${target} since ${(beganMs / 1_000).toFixed(1)} s; ${journal.acknowledged} acknowledged`,
    );
  let nemesis: Nemesis | undefined;
  let healedMs = 0;
  let stormSeconds = 0;
  const { leaderships } = watch;
  const figuresNow = (): Figures =>
    figuresOf(histories, { stormSeconds, healedMs, events: nemesis?.events ?? [], leaderships });
  const lacks = (): Violation[] => {
    collectCounts(parts, journal);
    const planned = { ...figuresNow(), stormSeconds: runMs / 1_000 };
    return [
      ...checkVacuity(planned, nemesis?.possible.length ?? 0, nemesis?.needed),
      ...parts.flatMap(({ needs }) => checkMinimums(needs, journal.counts, minutes)),
    ];
  };
  try {
    await formed(lab, watch);
    for (const feature of FEATURES) parts.push(await feature(scene));
    const more = parts.flatMap(({ faults = [] }) => faults);
    const { signal } = faultsOver;
    nemesis = new Nemesis({
      lab,
      watch,
      waits,
      histories,
      seed,
      runMs,
      only,
      more,
      onEvent,
      signal,
    });
    const running = new Set(FEATURES.map(({ name }) => name));
    const clients = Promise.all(
      FEATURES.map(async ({ name }, at) => {
        await parts[at]?.run?.();
        running.delete(name);
      }),
    );
    void keepTime(waits, watch, signal);
    await Promise.race([warmedUp(waits, journal), clients]);
    // A run with a violation has failed, whatever else happens.
    const missing = (): Violation[] => (journal.violations.length > 0 ? [] : lacks());
    void untilEnough(runMs, missing, tell, signal).then(() => faultsOver.abort());
    const begunMs = journal.nowMs;
    tell("the faults begin");
    await Promise.race([nemesis.run(), clients]);
    stormSeconds = (journal.nowMs - begunMs) / 1_000;
    tell("the faults are over");
    healedMs = await heal(lab, watch, journal);
    tell("the load ends");
    loadOver.abort();
    await within(WRITERS_PATIENCE_MS, clients, () =>
      journal.violate(
        "unanswered",
        `all faults have ended, but the clients of these features still wait: ${[...running].join(", ")}; ` +
          `the oldest calls: ${oldestCalls(5).join("; ")}`,
      ),
    );
    tell("the clients have ended");
    for (const [at, part] of parts.entries()) {
      if (part.judge === undefined) continue;
      await part.judge().catch((error: unknown) => fail(journal, error));
      tell(`${FEATURES[at]?.name ?? ""} is judged`);
    }
  } catch (error) {
    fail(journal, error);
  } finally {
    faultsOver.abort();
    loadOver.abort();
    await watch.close();
  }
  for (const what of lab.surprises) journal.violate("unexpected-error", what);
  journal.count("seconds with a healthy majority", Math.round(waits.healthyMs / 1_000));
  collectCounts(parts, journal);
  const { events = [], missing = {} } = nemesis ?? {};
  const { counts, violations } = journal;
  return {
    ...{ seed, minutes, replicas, bug, missing, counts, events, leaderships },
    figures: figuresNow(),
    violations: violations.length > 0 ? violations : lacks(),
    command: commandOf(options),
    wires: lab.wires.kind,
    faultCounts: countsOf(events.map(({ kind }) => kind)),
    seconds: secondRows(journal),
  };
}

function collectCounts(parts: readonly Part[], journal: Journal): void {
  for (const part of parts) {
    for (const [name, count] of Object.entries(part.counts?.() ?? {})) {
      journal.highest(name, count);
    }
  }
}

async function untilEnough(
  runMs: number,
  lacks: () => readonly Violation[],
  tell: (text: string) => void,
  signal: AbortSignal,
): Promise<void> {
  await waitUnless(runMs, signal);
  const endMs = performance.now() + OVERTIME_MS_MAX;
  for (let reportMs = 0; !signal.aborted && performance.now() < endMs;) {
    const missing = lacks();
    if (missing.length === 0) return;
    if (performance.now() >= reportMs) {
      for (const { message } of missing) tell(`the run continues, because ${message}`);
      reportMs = performance.now() + OVERTIME_REPORT_MS;
    }
    await waitUnless(OVERTIME_LOOK_MS, signal);
  }
}

function sceneOf(shared: Omit<Scene, "random" | "rest" | "load">, seed: number): Scene {
  let count = 0;
  const random = (): Random => seededRandom(seed * 1_000 + count++);
  const client = shared.lab.client.bind(shared.lab);
  const pace = new Pace(() => shared.lab.syncMs);
  void pace.regulate(shared.signal);
  const load: Scene["load"] = (history, signal = shared.signal) => {
    const own = random();
    return { history, signal, client, random: own, rest: (ms) => pace.rest(own, ms, signal) };
  };
  return { ...shared, random, load, rest: load(undefined).rest };
}

function fail(journal: Journal, error: unknown): void {
  journal.violate("run-failed", inspect(error));
}

async function keepTime(waits: Waits, watch: Watch, signal: AbortSignal): Promise<void> {
  while (!signal.aborted) {
    const beganMs = performance.now();
    await waitUnless(TICK_MS, signal);
    waits.tick(performance.now() - beganMs, watch.isHealthy);
  }
}

/** Resolves when all servers are voters and there is a leader. */
async function formed(lab: Lab, watch: Watch): Promise<void> {
  const late = AbortSignal.timeout(FORMED_PATIENCE_MS);
  while (!lab.core.every(({ at }) => watch.hasCaughtUp(at, 0))) {
    if (late.aborted) throw new Error(`no cluster after ${FORMED_PATIENCE_MS / 1_000} s`);
    await sleep(100);
  }
}

/** Resolves when readers and writers have got their first answers. */
async function warmedUp(waits: Waits, journal: Journal): Promise<void> {
  const beganMs = journal.nowMs + 1;
  while (waits.hasOpenBefore(beganMs)) {
    if (journal.nowMs > beganMs + FORMED_PATIENCE_MS) throw new Error("clients get no answers");
    await sleep(100);
  }
}

async function within(ms: number, work: Promise<unknown>, late: () => void): Promise<void> {
  const end = new AbortController();
  const patience = waitUnless(ms, end.signal).then(() => {
    if (!end.signal.aborted) late();
  });
  try {
    await Promise.race([work, patience]);
  } finally {
    end.abort();
  }
}

function commandOf({
  minutes,
  seed,
  replicas,
  bug,
  only,
  wires,
  isBusy,
  isTiered,
}: RunOptions): string {
  const tiering = isTiered === true ? " --tiering" : "";
  const network = wires === undefined ? "" : ` --wires ${wires}`;
  const planted = bug === undefined ? "" : ` --bug ${bug}`;
  const faults = only === undefined ? "" : ` --faults ${only.join(",")}`;
  return `npm run chaos -- --minutes ${minutes} --seed ${seed} --replicas ${replicas}${faults}${network}${planted}${tiering}${isBusy === true ? " --busy" : ""}`;
}

function countsOf(kinds: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const kind of kinds.toSorted()) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}
