import { readFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { compileFunction } from "node:vm";
import { build } from "esbuild";
import type { RunOptions, RunResult } from "../run.ts";
import type { Violation } from "../checkers/index.ts";
import type { Finder, Mistake } from "./bug.ts";

const ROOT = dirname(dirname(import.meta.dirname));
/** The simulator and everything that it imports. */
const ENTRY = `
  export { run } from "./sim/run.ts";
  export { runScenario } from "./sim/scenarios/index.ts";
`;

/**
 * A change of the code shifts the events of a seed, so the seeds after the recorded one run too.
 */
const SEEDS_MAX = 8;

interface SimulatorModule {
  readonly run: (options: RunOptions) => Promise<RunResult>;
  readonly runScenario: (name: string) => Promise<readonly Violation[]>;
}

/** The simulator with a planted bug. */
export interface PlantedSimulator {
  readonly run: (options: RunOptions) => Promise<RunResult>;
  readonly scenario: (name: string) => Promise<readonly Violation[]>;
}

/**
 * Bundles the simulator with the bug, and runs the bundle as a function. An imported module would never
 * be freed, and one process plants all bugs.
 */
export async function plant(bug: Mistake): Promise<PlantedSimulator> {
  const code = await bundle(join(ROOT, bug.file), await substituted(bug));
  const module = { exports: {} };
  const load = compileFunction(code, ["module", "require"], { filename: `planted-${bug.name}.js` });
  Reflect.apply(load, undefined, [module, createRequire(import.meta.url)]);
  const { run, runScenario } = module.exports as SimulatorModule;
  return { run, scenario: runScenario };
}

/** The violations that the recorded finder reports; empty if it no longer finds the bug. */
export async function findAgain(
  simulator: PlantedSimulator,
  finder: Finder,
): Promise<readonly Violation[]> {
  if (finder.by === "scenario") return simulator.scenario(finder.name);
  for (let seed = finder.seed; seed < finder.seed + SEEDS_MAX; seed++) {
    const { violations } = await simulator.run({ ...finder, seed });
    if (violations.length > 0) return violations;
  }
  return [];
}

async function bundle(changed: string, contents: string): Promise<string> {
  const { outputFiles } = await build({
    stdin: { contents: ENTRY, resolveDir: ROOT, loader: "ts" },
    write: false,
    bundle: true,
    packages: "external",
    keepNames: true,
    platform: "node",
    format: "cjs",
    banner: { js: '"use strict";' },
    define: {
      "import.meta.url": JSON.stringify(import.meta.url),
      "import.meta.dirname": JSON.stringify(import.meta.dirname),
    },
    target: `node${process.versions.node}`,
    logLevel: "silent",
    plugins: [
      {
        name: "planted",
        setup: (builder) => {
          builder.onLoad({ filter: /\.ts$/ }, ({ path }) =>
            path === changed ? { contents, loader: "ts" } : undefined,
          );
        },
      },
    ],
  });
  return outputFiles.map(({ text }) => text).join("");
}

/** The text of the bug's file with the substitution. */
async function substituted({ name, file, find, replace }: Mistake): Promise<string> {
  const text = await readFile(join(ROOT, file), "utf8");
  const places = text.split(find).length - 1;
  if (places !== 1) {
    throw new Error(
      `planted bug "${name}": the text of \`find\` occurs ${places} times in ${file} and must occur exactly once; update it in sim/bugs`,
    );
  }
  return text.replace(find, () => replace);
}
