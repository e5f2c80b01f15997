/** The command `npm run sweep`. */
import { randomInt } from "node:crypto";
import { availableParallelism } from "node:os";
import { parseArgs } from "node:util";
import {
  print,
  readBugName,
  readMinutes,
  readSorting,
  readSubjects,
  refuse,
  replayCommand,
  sortingOption,
  withSorting,
} from "../command-line.ts";
import type { RunOptions, Subject } from "../outcome.ts";
import { StormProcess } from "./storm-process.ts";

const USAGE = `Runs new seeds of every subject on all cores, and lists the failures last.

    npm run sweep                             30 seeds of each subject
    npm run sweep -- --count 100 --subject tiering,years
    npm run sweep -- --first-seed 4200        the seeds of an earlier sweep
    npm run sweep -- --workers 1              the number of processes
    npm run sweep -- --patience 600           the seconds after which a storm counts as hung

Even seeds run with 3 replicas, and odd seeds with 5. A subject with the real log runs each seed with and
without sorting. --minutes, --sorting and --bug work as in npm run sim.
Exits with status 1 if a storm failed. After Ctrl-C, it reports the storms that have finished.`;

/** Tests and proofs use the seeds below this one. */
const RANDOM_SEED_MIN = 10_000_000;
const RANDOM_SEED_MAX = 2_000_000_000;
/** The exit code of a program that was stopped by Ctrl-C. */
const INTERRUPTED = 130;

interface Arguments {
  readonly firstSeed: number;
  readonly count: number;
  readonly subjects: readonly Subject[];
  readonly minutes: number;
  readonly sorting: readonly boolean[];
  readonly bug: string | undefined;
  readonly workers: number;
  readonly stormMsMax: number;
}

interface Outcome {
  readonly storm: RunOptions;
  readonly failure: string | undefined;
}

function readArguments(): Arguments {
  const { values } = parseArgs({
    options: {
      "first-seed": {
        type: "string",
        default: String(randomInt(RANDOM_SEED_MIN, RANDOM_SEED_MAX)),
      },
      count: { type: "string", default: "30" },
      subject: { type: "string" },
      minutes: { type: "string" },
      sorting: { type: "string" },
      bug: { type: "string" },
      workers: { type: "string", default: String(availableParallelism()) },
      patience: { type: "string", default: "1800" },
      help: { type: "boolean" },
    },
  });
  if (values.help === true) {
    print(USAGE);
    process.exit(0);
  }
  const positive = (name: keyof typeof values): number => {
    const value = Number(values[name]);
    if (Number.isSafeInteger(value) && value > 0) return value;
    return refuse(`--${name} must be a positive integer, but is "${values[name]}"`);
  };
  return {
    firstSeed: positive("first-seed"),
    count: positive("count"),
    subjects: readSubjects(values.subject),
    minutes: readMinutes(values.minutes),
    sorting: readSorting(values.sorting),
    bug: readBugName(values.bug),
    workers: positive("workers"),
    stormMsMax: positive("patience") * 1_000,
  };
}

/** The subjects alternate, so that an interrupted sweep has covered them evenly. */
function* plan({ firstSeed, count, subjects, minutes, sorting }: Arguments): Generator<RunOptions> {
  for (let seed = firstSeed; seed < firstSeed + count; seed++) {
    const replicas = seed % 2 === 0 ? 3 : 5;
    for (const subject of subjects) {
      yield* withSorting({ seed, replicas, subject, minutes }, sorting);
    }
  }
}

async function sweep(args: Arguments, signal: AbortSignal): Promise<Outcome[]> {
  const storms = plan(args);
  const total = [...plan(args)].length;
  const outcomes: Outcome[] = [];
  const work = async (): Promise<void> => {
    using worker = new StormProcess({ bug: args.bug, stormMsMax: args.stormMsMax, signal });
    for (const storm of storms) {
      const startMs = performance.now();
      const failure = await worker.run(storm);
      if (signal.aborted) return;
      outcomes.push({ storm, failure });
      const seconds = ((performance.now() - startMs) / 1_000).toFixed(1);
      const verdict = failure === undefined ? "ok" : "FAILED";
      print(
        `${outcomes.length}/${total} ${storm.subject} ${storm.seed}${sortingOption(storm)}: ${verdict} (${seconds} s)`,
      );
    }
  };
  await Promise.all(Array.from({ length: Math.min(args.workers, total) }, work));
  return outcomes;
}

async function main(): Promise<number> {
  let args: Arguments;
  try {
    args = readArguments();
  } catch (error) {
    refuse((error as Error).message);
  }
  const interrupted = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => interrupted.abort());
  print(
    `Seeds ${args.firstSeed} to ${args.firstSeed + args.count - 1} of ${args.subjects.join(", ")}`,
  );
  const outcomes = await sweep(args, interrupted.signal);
  const failed = outcomes.filter(({ failure }) => failure !== undefined);
  for (const { storm, failure } of failed) {
    print(`\n${failure}\nrepeat: ${replayCommand(storm, args.bug)}`);
  }
  print(`\n${outcomes.length - failed.length} passed, ${failed.length} failed`);
  if (failed.length > 0) return 1;
  return interrupted.signal.aborted ? INTERRUPTED : 0;
}

process.exitCode = await main();
