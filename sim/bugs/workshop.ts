import { join } from "node:path";
import type * as entry from "../run.ts";
import type { RunOptions, RunResult } from "../outcome.ts";
import type { Violation } from "../checkers/index.ts";
import type { Bug, Finder, Mistake, Trial } from "./bug.ts";
import { type Changes, type Load, loaderWith, loadUnchanged } from "./loader.ts";
import { brokenRule } from "./rule.ts";
import { changesOf, ROOT } from "./substitution.ts";

/**
 * A change of the code shifts the events of a seed, so the seeds after the recorded one run too.
 */
const SEEDS_MAX = 8;

interface Scenarios {
  readonly runScenario: (name: string) => Promise<readonly Violation[]>;
}

export interface Simulator {
  readonly run: (options: RunOptions) => Promise<RunResult>;
  readonly play: (trial: Trial) => Promise<readonly Violation[]>;
}

/** Loads the simulator with the bug. */
export async function plant(bug: Mistake): Promise<Simulator> {
  const changes = await changesOf(bug);
  return simulatorOf(loaderWith(changes), changes);
}

function simulatorOf(load: Load, changes?: Changes): Simulator {
  const loaded = load(join(ROOT, "sim/run.ts")) as typeof entry;
  const run = (options: RunOptions): Promise<RunResult> => loaded.run(options, changes);
  const play = async (trial: Trial): Promise<readonly Violation[]> =>
    trial.by === "sim"
      ? (await run(trial)).violations
      : (load(join(ROOT, "sim/scenarios/index.ts")) as Scenarios).runScenario(trial.name);
  return { run, play };
}

/** The control for a new finder: a trial that also fails without the bug proves nothing. */
export async function passesUnchanged(trial: Trial): Promise<boolean> {
  return (await simulatorOf(loadUnchanged).play(trial)).length === 0;
}

export interface Replay {
  /** The recorded finder, or one with a later seed; undefined if none broke the recorded rule. */
  readonly finder: Finder | undefined;
  /** The violations of the runs that did not count. */
  readonly others: readonly Violation[];
}

/** Checks that the bug still breaks its recorded rule. */
export async function findAgain(bug: Bug): Promise<Replay> {
  const simulator = await plant(bug);
  const others: Violation[] = [];
  for (const [at, finder] of withLaterSeeds(bug.foundBy).entries()) {
    const violations = await simulator.play(finder);
    const isBroken = violations.length > 0 && brokenRule(violations) === finder.rule;
    if (isBroken && (at === 0 || (await passesUnchanged(finder)))) return { finder, others };
    others.push(...violations);
  }
  return { finder: undefined, others };
}

function withLaterSeeds(finder: Finder): Finder[] {
  if (finder.by === "scenario") return [finder];
  return Array.from({ length: SEEDS_MAX }, (_, at) => ({ ...finder, seed: finder.seed + at }));
}
