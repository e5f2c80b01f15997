import { readFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import type { RunOptions, RunResult } from "../run.ts";
import type { Violation } from "../checkers/index.ts";
import type { Finder, Mistake } from "./bug.ts";
import { loaderWith } from "./loader.ts";

const ROOT = dirname(dirname(import.meta.dirname));

/**
 * A change of the code shifts the events of a seed, so the seeds after the recorded one run too.
 */
const SEEDS_MAX = 8;

interface Scenarios {
  readonly runScenario: (name: string) => Promise<readonly Violation[]>;
}

/** The simulator with a planted bug. */
export interface PlantedSimulator {
  readonly run: (options: RunOptions) => Promise<RunResult>;
  readonly scenario: (name: string) => Promise<readonly Violation[]>;
}

/** Loads the simulator with the bug. */
export async function plant(bug: Mistake): Promise<PlantedSimulator> {
  const load = loaderWith(join(ROOT, bug.file), await substituted(bug));
  const { run } = load(join(ROOT, "sim/run.ts")) as Pick<PlantedSimulator, "run">;
  const scenario = (name: string): Promise<readonly Violation[]> =>
    (load(join(ROOT, "sim/scenarios/index.ts")) as Scenarios).runScenario(name);
  return { run, scenario };
}

/** The recorded finder, or one with a later seed, if it still finds the bug. */
export async function findAgain(
  simulator: PlantedSimulator,
  finder: Finder,
): Promise<Finder | undefined> {
  if (finder.by === "scenario") {
    return (await simulator.scenario(finder.name)).length > 0 ? finder : undefined;
  }
  for (let seed = finder.seed; seed < finder.seed + SEEDS_MAX; seed++) {
    const { violations } = await simulator.run({ ...finder, seed });
    if (violations.length > 0) return { ...finder, seed };
  }
  return undefined;
}

/** The text of the bug's file with the substitution. */
async function substituted(bug: Mistake): Promise<string> {
  const text = replacedIn(await readFile(join(ROOT, bug.file), "utf8"), bug);
  return bug.unguarded === undefined ? text : replacedIn(text, { ...bug, ...bug.unguarded });
}

function replacedIn(text: string, { name, file, find, replace }: Mistake): string {
  const places = text.split(find).length - 1;
  if (places !== 1) {
    throw new Error(
      `planted bug "${name}": the text of \`find\` occurs ${places} times in ${file} and must occur exactly once; update it in sim/bugs`,
    );
  }
  return text.replace(find, () => replace);
}
