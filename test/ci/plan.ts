/** Decides what `.ci/run` does: each test file in each of its stages, and whether this run includes it. */
import { findFiles, TIERS } from "../runner/tiers.ts";
import { ALWAYS, findGroup, GROUP_NAMES, type Group } from "./groups.ts";

/** Each has a function in `.ci/run`. The stages that name no version of Node use 24. */
export const STAGES = [
  "quick",
  "simulation",
  "deep",
  "system",
  "node26",
  "node20",
  "node20_deep",
] as const;
export type Stage = (typeof STAGES)[number];

/** What the arguments of `.ci/run` can select. */
export const PARTS = [
  "quick",
  "always",
  "changed",
  ...GROUP_NAMES,
  "slow-node26",
  "slow-node20",
] as const;
export type Part = (typeof PARTS)[number];

/** A test file in one stage. */
export interface Step {
  readonly file: string;
  readonly stage: Stage;
  /** The part that runs it even if the file has not changed. */
  readonly part: Exclude<Part, "changed">;
}

/** These run in simulated time, so they cannot fail when they get only idle CPU time. */
const SIMULATED = /^(sim\/|test\/log\/(copies|crash-points|damage|model|transactions)\.)/;

/** The deep files that test the tarball, or code that only Node 20 runs. */
export const DEEP_ON_NODE_20: readonly string[] = [
  "test/package/package.deep.test.ts",
  "test/package/portable.deep.test.ts",
  // A limit of HTTP/2.
  "src/protocols/grpc/connections.deep.test.ts",
  // zstd in WebAssembly.
  "test/protocols/compressed-batches.deep.test.ts",
  // A hook of Node's test runner.
  "test/runner/runner.deep.test.ts",
];

export function findTestFiles(root: string): string[] {
  return [TIERS.unit, TIERS.deep, TIERS.system].flatMap((tier) => findFiles(root, tier, [])).sort();
}

/** Throws if the file belongs to no group, because no run would ever include it. */
export function stepsOf(file: string): Step[] {
  const group = findGroup(file)?.group;
  if (group === undefined) {
    throw new Error(`${file} belongs to no group. Add its folder to test/ci/groups.ts.`);
  }
  const stage = stageOnNode24(file);
  const ownPart = ALWAYS.includes(file) ? "always" : group;
  return [
    { file, stage, part: stage === "quick" ? "quick" : ownPart },
    ...stepsOnOtherNodes(file, group),
  ];
}

function stageOnNode24(file: string): Stage {
  if (TIERS.system.files.test(file)) return "system";
  if (!TIERS.deep.files.test(file)) return "quick";
  return SIMULATED.test(file) ? "simulation" : "deep";
}

/** The slow tests on the other versions would add a third to each group, so they are parts of their own. */
function stepsOnOtherNodes(file: string, group: Group): Step[] {
  if (DEEP_ON_NODE_20.includes(file)) return [{ file, stage: "node20_deep", part: group }];
  if (!TIERS.unit.files.test(file)) return [];
  const isSlow = TIERS.unit.onlyIfNamed.test(file);
  return (["node26", "node20"] as const).map((stage) => ({
    file,
    stage,
    part: isSlow ? `slow-${stage}` : group,
  }));
}

/** A file in `changed` runs in all its stages. `always` and `changed` include the whole quick stage. */
export function isSelected(
  { file, part }: Step,
  parts: readonly Part[],
  changed: ReadonlySet<string>,
): boolean {
  if (part === "quick" && (parts.includes("always") || parts.includes("changed"))) return true;
  return parts.includes(part) || changed.has(file);
}

export function groupOfSeed(seed: number): Group {
  return GROUP_NAMES[seed % GROUP_NAMES.length] as Group;
}
