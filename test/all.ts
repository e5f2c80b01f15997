/**
 * Runs the tests: `npm test`; `npm run test:deep` for slow ones, such as the planted bugs; and `npm
 * run test:system` for those that need a real machine.
 *
 *     npm test -- src/storage/log test/kafka      only files whose path contains one of these, `*.slow.test.ts` too
 *     npm test -- --exclude sim/          without the files whose path contains this; can be repeated
 *     npm test -- --name "torn tail"      only tests whose name matches this regular expression
 *     npm test -- --tier portable         the tests for Windows and macOS: the packed file, and storage on real files
 *     npm test -- --list                  lists the files without running them
 *     npm test -- --seed 7                the seed of the property tests; by default 1, and in the deep and
 *                                         system tiers a number from the commit's hash
 *     npm test -- --verbose               prints a line for each test, and the slowest at the end
 *     npm test -- --workers 1             the number of processes; by default, a spare one uses idle CPU time
 *     npm test -- --patience 10           seconds without a finished test after which a process is ended;
 *                                         the timeout of each test changes in proportion
 *     npm test -- --debug-telemetry       servers write metrics-*.log and traces-*.log, and the folder is printed
 *
 * In a folder below `test/`, `sim/` or `bench/`, `npm test` runs the tests of that folder.
 *
 * Starting a process per file would take longer than most tests, so a few processes run the files
 * from one queue. Files must therefore not use hooks outside a `describe`, and must close what they
 * open.
 */
import { spawnSync } from "node:child_process";
import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, isAbsolute, join, relative, resolve, sep } from "node:path";
import { parseArgs, type ParseArgsConfig } from "node:util";

import { untilCpuIsIdle } from "./runner/idle-cpu.ts";
import { Progress } from "./runner/progress.ts";
import { runFiles, type RunOptions } from "./runner/run-files.ts";
import { FIXED_SEED, parseSeed, seedOfCommit } from "./runner/seed.ts";
import { emptyTally, type Tally, type TallyLine } from "./runner/tally.ts";
import { findFiles, TIERS, type Tier } from "./runner/tiers.ts";
import { MISSING } from "./support/require.ts";

/** The exit code of a program that was ended by Ctrl-C. */
const INTERRUPTED = 130;
const SLOWEST_FILES = 20;

async function runAll(
  files: readonly string[],
  { alone, workers, spare }: Tier,
  options: RunOptions,
): Promise<Tally> {
  const tally = emptyTally();
  const last = files.filter((name) => alone?.test(name) === true);
  const queue = files.filter((name) => !last.includes(name));
  const isOver = (): boolean => queue.length === 0 || options.signal.aborted;
  const take = (): Promise<string | undefined> =>
    Promise.resolve(isOver() ? undefined : queue.shift());
  const takeWhenIdle = async (): Promise<string | undefined> => {
    await untilCpuIsIdle(isOver);
    return spare === "back" && !isOver() ? queue.pop() : await take();
  };
  const takers = Array.from({ length: workers }, () => take);
  if (spare !== undefined) takers.push(takeWhenIdle);
  await Promise.all(takers.map((each) => runFiles(each, tally, options)));
  queue.push(...last);
  await runFiles(take, tally, options);
  return tally;
}

function printSummary(tally: Tally, filesCount: number, seconds: number, given: Arguments): void {
  const { tier, seed, isVerbose } = given;
  const lines = [...slowestFiles(tally), ...skippedByReason(tally.skipped)];
  for (const name of tally.failed) lines.push(`failed: ${name}`);
  if (tally.failedFiles.size > 0) {
    lines.push(`repeat: ${tier.command} ${[...tally.failedFiles].join(" ")} --seed=${seed}`);
  }
  const slowest = tally.slowest.map((line) => `${seconds1(line.durationMs)} ${line.name}`);
  if (isVerbose) lines.push(`slowest: ${slowest.join("\n         ")}`);
  lines.push(`${filesCount} files, Node ${process.version}, seed ${seed}, ${seconds.toFixed(1)} s`);
  lines.push(`${tally.passed} passed, ${tally.failed.length} failed`);
  process.stdout.write(`${lines.join("\n")}\n`);
}

/** Empty for a run of one file. */
function slowestFiles({ fileDurationsMs }: Tally): string[] {
  if (fileDurationsMs.size <= 1) return [];
  const slowest = [...fileDurationsMs].sort(([, a], [, b]) => b - a).slice(0, SLOWEST_FILES);
  return ["slowest files:", ...slowest.map(([file, ms]) => `${seconds1(ms).padStart(9)} ${file}`)];
}

/** Names one test for each reason. */
function skippedByReason(skipped: readonly TallyLine[]): string[] {
  const byReason = new Map<string, TallyLine[]>();
  for (const line of skipped) {
    const reason = line.reason ?? "";
    byReason.set(reason, [...(byReason.get(reason) ?? []), line]);
  }
  return [...byReason.values()].map(([first, ...others]) => {
    const more = others.length === 0 ? "" : ` and ${others.length} more`;
    return `skipped: ${first?.name}${more} (${first?.reason ?? "?"})`;
  });
}

function told({ name, reason }: TallyLine): string {
  return `${name} (${reason ?? "?"})`;
}

function seconds1(ms: number): string {
  return `${(ms / 1_000).toFixed(1)} s`;
}

function refuse(text: string): never {
  process.stderr.write(`${text}\n`);
  process.exit(2);
}

interface Arguments {
  readonly tier: Tier;
  readonly selectors: readonly string[];
  readonly excluded: readonly string[];
  readonly namePattern: string | undefined;
  readonly seed: number;
  readonly debugTelemetry: boolean;
  readonly list: boolean;
  readonly isVerbose: boolean;
  readonly silentMsMax: number;
  /** The checkout whose tests are run; another one only in the runner's own test. */
  readonly root: string;
}

/** The folder in which npm was called, if it is below the checkout. */
function callersFolder(root: string): string[] {
  const folder = relative(root, process.env["INIT_CWD"] ?? root);
  return folder === "" || folder.startsWith("..") || isAbsolute(folder)
    ? []
    : [`${folder.replaceAll(sep, "/")}/`];
}

/** The folder in which all servers of this run write their metrics and traces. */
function debugTelemetryFolder(): string {
  const folder = mkdtempSync(join(tmpdir(), "proglog-telemetry-"));
  process.env["PROGLOG_DEBUG_TELEMETRY"] = folder;
  return folder;
}

/** Brings `dist/` up to date. Returns whether that succeeded. */
function build(): boolean {
  const setup = join(import.meta.dirname, "..", "scripts", "setup.mjs");
  return spawnSync(process.execPath, [setup, "--build"], { stdio: "inherit" }).status === 0;
}

function parseOrRefuse<T extends ParseArgsConfig>(config: T): ReturnType<typeof parseArgs<T>> {
  try {
    return parseArgs(config);
  } catch (error) {
    refuse(`${(error as Error).message}\nThe options are at the top of test/all.ts.`);
  }
}

function readArguments(): Arguments {
  const { values, positionals } = parseOrRefuse({
    allowPositionals: true,
    options: {
      tier: { type: "string", default: "unit" },
      exclude: { type: "string", multiple: true, default: [] },
      name: { type: "string" },
      seed: { type: "string" },
      list: { type: "boolean", default: false },
      verbose: { type: "boolean", default: false },
      workers: { type: "string" },
      patience: { type: "string" },
      "debug-telemetry": { type: "boolean", default: false },
      root: { type: "string", default: dirname(import.meta.dirname) },
    },
  });
  const tiers: Readonly<Record<string, Tier>> = TIERS;
  const tier = tiers[values.tier];
  if (tier === undefined) refuse(`no tier "${values.tier}": ${Object.keys(TIERS).join(", ")}`);
  const patienceMs = Number(values.patience) * 1_000;
  const workers = Number(values.workers);
  const root = resolve(values.root);
  const defaultSeed = tier.seedFollowsCommit ? seedOfCommit(root) : FIXED_SEED;
  const seed = values.seed === undefined ? defaultSeed : parseSeed(values.seed);
  if (seed === undefined) refuse(`--seed must be a 32-bit integer, not "${values.seed}"`);
  return {
    tier: workers > 0 ? { ...tier, workers, spare: undefined } : tier,
    selectors: positionals.length > 0 ? positionals : callersFolder(root),
    excluded: values.exclude,
    debugTelemetry: values["debug-telemetry"],
    namePattern: values.name,
    seed,
    list: values.list,
    isVerbose: values.verbose,
    silentMsMax: patienceMs > 0 ? patienceMs : tier.silentMsMax,
    root,
  };
}

async function main(): Promise<number> {
  const given = readArguments();
  const { tier, selectors, list, namePattern, root, debugTelemetry, excluded } = given;
  const found = findFiles(root, tier, selectors);
  // Beside a correct path, a mistyped one would otherwise go unnoticed.
  const unmatched = selectors.filter((part) => !found.some((name) => name.includes(part)));
  if (unmatched.length > 0) refuse(`no test file of this tier matches ${unmatched.join(" ")}`);
  const files = found.filter((name) => !excluded.some((part) => name.includes(part)));
  if (files.length === 0) refuse("no test file of this tier is left to run");
  if (list) {
    process.stdout.write(`${files.join("\n")}\n`);
    return 0;
  }
  if (tier.needsBuild && !build()) return 1;
  const interrupted = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    // Not `once`: after Ctrl-C, npm forwards a second SIGINT, which must not cut the clean-up short.
    process.on(signal, () => interrupted.abort());
  }
  const telemetry = debugTelemetry ? debugTelemetryFolder() : undefined;
  const started = performance.now();
  const { filesPerProcess } = tier;
  const { signal } = interrupted;
  const progress = new Progress(files.length);
  const options = { ...given, filesPerProcess, signal, progress };
  const tally = await runAll(files, tier, options);
  if (signal.aborted) return INTERRUPTED;
  if (tally.passed + tally.failed.length + tally.skipped.length === 0) {
    refuse(namePattern === undefined ? "no test was run" : `no test is named like ${namePattern}`);
  }
  // With this variable, a test that lacks a requirement fails. Other skipped tests are only listed.
  if (process.env["PROGLOG_REQUIRE_ALL"] === "1") {
    const missing = tally.skipped.filter(({ reason }) => reason?.startsWith(MISSING) === true);
    tally.failed.push(...missing.map(told));
  }
  progress.clear();
  printSummary(tally, files.length, (performance.now() - started) / 1_000, given);
  if (telemetry !== undefined) process.stdout.write(`metrics and traces: ${telemetry}\n`);
  return tally.failed.length === 0 ? 0 : 1;
}

process.exitCode = await main();
