/**
 * Reads the arguments of `.ci/run`, which describes them, and writes its plan into the folder that `--out` names:
 *
 *     STAGE      the stage's test files, one on each line; missing if the stage does not run
 *     seed       the seed of the property tests after the quick stage
 *     command    the command that repeats this run, also on another commit
 *     summary    what the run includes, and what it leaves out
 *
 * With `--list`, it only prints the plan. It imports no packages, because it runs before `npm ci`.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";

import { parseSeed, seedOfCommit } from "../runner/seed.ts";
import { root as checkout } from "../support/root.ts";
import { findChanged, RECORD } from "./changed.ts";
import { findGroup, GROUP_NAMES } from "./groups.ts";
import { findTestFiles, groupOfSeed, isSelected, PARTS, STAGES, stepsOf } from "./plan.ts";
import type { Part, Step } from "./plan.ts";

function readParts(names: readonly string[], groups: readonly string[], root: string): Part[] {
  if (groups.length > (names.length === 0 ? 1 : 0)) {
    throw new Error(
      "--group selects one group for a landing. For several, name them: group-1 group-2.",
    );
  }
  if (names.length > 0) {
    return names.flatMap((name) =>
      name === "all" ? PARTS.filter((part) => part !== "changed") : [partNamed(name)],
    );
  }
  const [number] = groups;
  const group =
    number === undefined
      ? groupOfSeed(seedOfCommit(root))
      : GROUP_NAMES.find((name) => name === `group-${number}`);
  if (group === undefined) throw new Error(`--group must be from 1 to ${GROUP_NAMES.length}.`);
  return ["always", "changed", group];
}

function partNamed(name: string): Part {
  const part = PARTS.find((each) => each === name);
  if (part === undefined) throw new Error(`There is no "${name}". Use all, ${PARTS.join(", ")}.`);
  return part;
}

function countByStage(steps: readonly Step[]): string {
  return STAGES.flatMap((stage) => {
    const { length } = steps.filter((step) => step.stage === stage);
    return length === 0 ? [] : [`${stage} ${length}`];
  }).join(", ");
}

/** Names the files of a group by their prefixes in `groups.ts`, because a group has hundreds. */
function describeLeftOut(leftOut: readonly Step[]): string[] {
  if (leftOut.length === 0) return ["Left out: nothing."];
  return PARTS.flatMap((part) => {
    const steps = leftOut.filter((step) => step.part === part);
    if (steps.length === 0) return [];
    const heading = `Left out: ${part}. Its files, by stage: ${countByStage(steps)}.`;
    if (part === "quick" || part.startsWith("slow-")) return [heading];
    const names = steps.map(({ file }) => (part === "always" ? file : findGroup(file)?.prefix));
    return [heading, `  ${[...new Set(names)].join(" ")}`];
  });
}

function main(): void {
  const { values, positionals } = parseArgs({
    allowPositionals: true,
    options: {
      group: { type: "string", multiple: true, default: [] },
      seed: { type: "string" },
      list: { type: "boolean", default: false },
      out: { type: "string" },
      root: { type: "string", default: checkout },
    },
  });
  const { root, out } = values;
  const parts = readParts(positionals, values.group, root);
  const seed = values.seed === undefined ? seedOfCommit(root) : parseSeed(values.seed);
  if (seed === undefined) throw new Error(`--seed must be a 32-bit integer, not "${values.seed}".`);

  const files = findTestFiles(root);
  const found = parts.includes("changed") ? findChanged(root, files) : [];
  const changed = new Set(found ?? files);
  const steps = files.flatMap(stepsOf);
  const selected = steps.filter((step) => isSelected(step, parts, changed));
  const leftOut = steps.filter((step) => !isSelected(step, parts, changed));

  const command = `.ci/run ${parts.join(" ")} --seed=${seed}`;
  const summary = [command, `Included files, by stage: ${countByStage(selected)}.`];
  if (found === undefined) {
    summary.push(`Git cannot find the commit in ${RECORD}, so all files count as changed.`);
  } else if (parts.includes("changed")) {
    summary.push(`Test files that have changed since the commit in ${RECORD}: ${changed.size}.`);
  }
  summary.push(...describeLeftOut(leftOut));

  if (values.list || out === undefined) {
    const lineOf = ({ stage, file }: Step): string => `${stage.padEnd(11)} ${file}`;
    const lines = [
      ...selected.map((step) => `runs     ${lineOf(step)}`),
      ...leftOut.map((step) => `left out ${lineOf(step)}`),
    ];
    process.stdout.write(`${[...lines, ...summary].join("\n")}\n`);
    return;
  }
  const write = (name: string, lines: readonly string[]): void => {
    if (lines.length > 0) writeFileSync(join(out, name), `${lines.join("\n")}\n`);
  };
  for (const stage of STAGES) {
    const ofStage = selected.filter((step) => step.stage === stage).map(({ file }) => file);
    write(stage, ofStage);
  }
  write("seed", [String(seed)]);
  write("command", [command]);
  write("summary", summary);
}

try {
  main();
} catch (error) {
  process.stderr.write(`${(error as Error).message}\n`);
  process.exitCode = 2;
}
