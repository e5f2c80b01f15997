import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { root } from "../support/root.ts";
import { drain, heal } from "./drain.ts";
import type { Drained } from "./drain.ts";
import { judgeAll } from "./judge.ts";
import { Lab } from "./lab.ts";
import { runClients } from "./load/clients.ts";
import { checkCompacted } from "./load/compacted-clients.ts";
import { Histories } from "./load/histories.ts";
import type { History } from "./load/history.ts";
import type { Journal } from "./load/journal.ts";
import { createTopics } from "./load/operators.ts";
import { Nemesis } from "./nemesis.ts";
import { checkVacuity, figuresOf, secondRows } from "./outcome.ts";
import type { Outcome } from "./outcome.ts";
import { plantedMain } from "./planted.ts";
import { waitUnless } from "./wait.ts";
import type { Wires } from "./wires.ts";
import { Watch } from "./watch.ts";

export interface RunOptions {
  readonly seed: number;
  readonly minutes: number;
  readonly replicas: number;
  /** The name of a planted bug. Default: none. */
  readonly bug?: string | undefined;
  /** Kinds of faults. Default: all. */
  readonly only?: readonly string[] | undefined;
  /** Default: network namespaces if this machine supports them, otherwise proxies. */
  readonly wires?: Wires["kind"] | undefined;
  /** An empty folder on a disk. The servers' logs stay there. */
  readonly folder: string;
  /** Cancels the run without a result. */
  readonly signal?: AbortSignal | undefined;
  readonly progress?: ((line: string) => void) | undefined;
}

/** The compiled servers, which start twice as fast as from the sources. */
export const MAIN: string = join(root, "dist", "cli", "main.js");
const FORMED_PATIENCE_MS = 120_000;
const WRITERS_PATIENCE_MS = 90_000;
const PROGRESS_MS = 10_000;

/** Runs servers under load with faults, then checks the results. */
export async function run(options: RunOptions): Promise<Outcome> {
  const { replicas, folder, bug } = options;
  const main = bug === undefined ? MAIN : await plantedMain(bug, join(folder, "planted"));
  const lab = await Lab.open({ folder, replicas, main, wires: options.wires });
  try {
    return await Promise.race([storm(lab, options), ended(options.signal)]);
  } finally {
    await lab.close();
  }
}

/** Rejects when the signal is aborted, and never resolves. */
function ended(signal: AbortSignal | undefined): Promise<never> {
  return new Promise((_, reject) => {
    signal?.addEventListener("abort", () => reject(new Error("the run was cancelled")));
  });
}

async function storm(lab: Lab, options: RunOptions): Promise<Outcome> {
  const { seed, minutes } = options;
  for (const { at } of lab.core) lab.start(at);
  const histories = new Histories();
  const { journal } = histories;
  const watch = new Watch(lab, () => journal.nowMs);
  const [over, writersOver] = [new AbortController(), new AbortController()];
  const nemesis = new Nemesis({
    lab,
    watch,
    histories,
    seed,
    only: options.only,
    signal: over.signal,
  });
  let drained: ReadonlyMap<History, Drained> = new Map();
  let healedMs = 0;
  let stormSeconds = 0;
  const begun = performance.now();
  try {
    await formed(lab, watch);
    await createTopics(lab, histories);
    const clients = runClients(lab, histories, seed, writersOver.signal);
    const telling = tell(options, journal, watch, nemesis, over.signal);
    const end = setTimeout(() => over.abort(), minutes * 60_000);
    try {
      const stormBegun = performance.now();
      await Promise.race([nemesis.run(), clients]);
      stormSeconds = (performance.now() - stormBegun) / 1_000;
      healedMs = await heal(lab, watch, journal);
    } finally {
      clearTimeout(end);
      over.abort();
      writersOver.abort();
    }
    await telling;
    await within(WRITERS_PATIENCE_MS, clients, () =>
      journal.violate("L2", "clients still wait for answers after the end of all faults"),
    );
    await checkCompacted(lab, histories.compacted);
    drained = await drain(lab, histories);
  } catch (error) {
    over.abort();
    writersOver.abort();
    journal.violate("X0", error instanceof Error ? (error.stack ?? error.message) : String(error));
  } finally {
    await watch.close();
  }
  for (const what of lab.surprises) journal.violate("X1", what);
  const { events, possible, missing } = nemesis;
  const measured = { stormSeconds, healedMs, events, leaderships: watch.leaderships };
  const figures = figuresOf(histories, measured);
  const violations = [...judgeAll(histories, drained), ...checkVacuity(figures, possible.length)];
  options.progress?.(`${Math.round((performance.now() - begun) / 1_000)} s in all`);
  const { bug, replicas } = options;
  return {
    seed,
    minutes,
    replicas,
    bug,
    missing,
    figures,
    violations,
    events,
    command: commandOf(options),
    wires: lab.wires.kind,
    faultCounts: countsOf(events.map(({ kind }) => kind)),
    leaderships: watch.leaderships,
    seconds: secondRows(journal),
  };
}

/** Resolves when all servers are voters and there is a leader. */
export async function formed(lab: Lab, watch: Watch): Promise<void> {
  const late = AbortSignal.timeout(FORMED_PATIENCE_MS);
  while (!lab.core.every(({ at }) => watch.hasCaughtUp(at, 0))) {
    if (late.aborted) throw new Error(`no cluster after ${FORMED_PATIENCE_MS / 1_000} s`);
    await sleep(100);
  }
}

async function tell(
  { progress }: RunOptions,
  journal: Journal,
  watch: Watch,
  nemesis: Nemesis,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    await waitUnless(PROGRESS_MS, signal);
    const seconds = Math.round(journal.nowMs / 1_000);
    const changes = Math.max(0, watch.leaderships.length - 1);
    progress?.(
      `${seconds} s: ${journal.acknowledged} acknowledged, ${changes} changes of the leader, ${nemesis.events.length} faults`,
    );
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

function commandOf({ minutes, seed, replicas, bug, only, wires }: RunOptions): string {
  const network = wires === undefined ? "" : ` --wires ${wires}`;
  const planted = bug === undefined ? "" : ` --bug ${bug}`;
  const faults = only === undefined ? "" : ` --faults ${only.join(",")}`;
  return `npm run chaos -- --minutes ${minutes} --seed ${seed} --replicas ${replicas}${faults}${network}${planted}`;
}

export function countsOf(kinds: readonly string[]): Record<string, number> {
  const counts: Record<string, number> = {};
  for (const kind of kinds.toSorted()) counts[kind] = (counts[kind] ?? 0) + 1;
  return counts;
}
