/**
 * The simulator's command line:
 *
 *     npm run sim -- --seeds 1..200 --replicas 3,5        many short storms
 *     npm run sim -- --seeds 42 --replicas 3 --minutes 5  one longer storm
 *     npm run sim -- --subject core,replica               only these subjects
 *     npm run sim -- --sorting on                         only with sorted segments; the default is on,off
 *     npm run sim -- --bug double-vote --seeds 1..100     with a planted bug
 *     npm run sim -- --list-bugs                          the planted bugs, with their effects
 *
 * The subject `cluster` runs `--replicas` whole servers, assembled as in the agent: they bootstrap
 * a cluster, add members and forward appends, and clients read from all of them. The subject `groups`
 * runs the coordinator of Kafka's groups, and `consumers` runs workers and their leases, both above a
 * model of the replicated log. The subject `archive` runs replicas with their writers, backups and
 * restores, against a store that fails. The subject `transactions` runs replicas with Kafka's port, and
 * clients that copy records exactly once. The subject `compaction` runs replicas with compacted
 * topics, their readers and their consumers. `batches` is `consumers` with batches and limits, and
 * `tiering` is `compaction` with cold segments. `years` adds busy expiring traffic beside permanent records.
 * `slow` is `cluster` with slow disks, a slow network, or links that drop large messages.
 * `greedy` is `cluster` with little bandwidth, and a writer that wants all of it.
 * `upgrades` is `cluster` with servers that are upgraded, rolled back and finalized.
 * `queues` runs replicas with both kinds of groups, on topics that keep unfinished records.
 * `jobs` compares their job ids, states, cancellations and priorities with a model.
 * `deletions` deletes and recreates their topics and groups during background work.
 *
 * Exits with status 1 if a rule was violated, and prints the command that repeats the run.
 */
import { parseArgs } from "node:util";
import { bugLine, bugNamed, BUGS, plant } from "./bugs/index.ts";
import {
  print,
  readBugName,
  readMinutes,
  readSorting,
  readSubjects,
  refuse,
  replayCommand,
  withSorting,
} from "./command-line.ts";
import { run, type RunOptions, type RunResult, type Subject } from "./run.ts";
import { hashText } from "./world/index.ts";

interface Arguments {
  readonly seeds: readonly number[];
  readonly replicas: readonly number[];
  readonly subjects: readonly Subject[];
  readonly minutes: number;
  readonly sorting: readonly boolean[];
  readonly bug: string | undefined;
  readonly json: boolean;
  readonly keepGoing: boolean;
}

/** `7`, `1..200` or `1,5,9`. */
function readNumbers(text: string): number[] {
  const numbers = text.split(",").flatMap((part) => {
    const [from, to = from] = part.split("..").map(Number);
    const count = (to ?? NaN) - (from ?? NaN) + 1;
    if (!Number.isSafeInteger(from) || !(count >= 1 && count <= 1e7)) {
      refuse(`"${text}" is not a list of numbers; use 7, 1..200 or 1,5,9`);
    }
    return Array.from({ length: count }, (_, i) => (from as number) + i);
  });
  return numbers;
}

function readOptions() {
  return parseArgs({
    options: {
      seeds: { type: "string", default: "1..20" },
      replicas: { type: "string", default: "3,5" },
      subject: { type: "string" },
      minutes: { type: "string" },
      sorting: { type: "string" },
      bug: { type: "string" },
      json: { type: "boolean", default: false },
      "keep-going": { type: "boolean", default: false },
      "list-bugs": { type: "boolean", default: false },
    },
  }).values;
}

function readArguments(): Arguments {
  let values: ReturnType<typeof readOptions>;
  try {
    values = readOptions();
  } catch (error) {
    refuse((error as Error).message);
  }
  if (values["list-bugs"]) {
    for (const bug of BUGS) print(bugLine(bug));
    process.exit(0);
  }
  const replicas = readNumbers(values.replicas);
  if (replicas.some((count) => count < 1)) refuse("--replicas must be at least 1");
  return {
    seeds: readNumbers(values.seeds),
    replicas,
    subjects: readSubjects(values.subject),
    minutes: readMinutes(values.minutes),
    sorting: readSorting(values.sorting),
    bug: readBugName(values.bug),
    json: values.json,
    keepGoing: values["keep-going"],
  };
}

/** Prints to standard error if standard output is JSON. */
function printFailure(result: RunResult, options: RunOptions, args: Arguments): void {
  const lines = [
    ...result.lastEvents.map((line) => `  ${line}`),
    ...result.violations.slice(0, 10).map(({ rule, message }) => `${rule}: ${message}`),
    `repeat: ${replayCommand(options, args.bug)}`,
  ];
  (args.json ? process.stderr : process.stdout).write(`${lines.join("\n")}\n`);
}

function* plan(args: Arguments): Generator<RunOptions> {
  const { seeds, replicas, subjects, minutes, sorting } = args;
  for (const seed of seeds) {
    for (const count of replicas) {
      for (const subject of subjects) {
        yield* withSorting({ seed, replicas: count, subject, minutes }, sorting);
      }
    }
  }
}

async function main(): Promise<number> {
  const args = readArguments();
  const bug = args.bug === undefined ? undefined : bugNamed(args.bug);
  const planted = bug === undefined ? undefined : await plant(bug);
  const startedCpu = process.cpuUsage();
  const total = {
    runs: 0,
    simulatedMs: 0,
    violations: 0,
    events: 0,
    appends: 0,
    acknowledged: 0,
    topicRecords: 0,
  };
  const counts: Record<string, number> = {};
  let hashes = "";
  for (const options of plan(args)) {
    const result = await (planted?.run ?? run)(options);
    total.runs += 1;
    total.simulatedMs += result.simulatedMs;
    total.violations += result.violations.length;
    total.events += result.events;
    total.appends += result.appends;
    total.acknowledged += result.acknowledged;
    total.topicRecords += result.topicRecords;
    for (const [name, count] of Object.entries(result.counts ?? {})) {
      counts[name] = (counts[name] ?? 0) + count;
    }
    hashes += result.transcript;
    if (result.violations.length === 0) continue;
    printFailure(result, options, args);
    if (!args.keepGoing) break;
  }
  const { user, system } = process.cpuUsage(startedCpu);
  const cpuMinutes = (user + system) / 60e6;
  const simulatedHours = total.simulatedMs / 3_600_000;
  const summary = {
    seeds: args.seeds.length,
    runs: total.runs,
    simulatedHours: round(simulatedHours),
    violations: total.violations,
    transcript: `${hashText(hashes).toString(16)}${hashText(`${hashes}.`).toString(16)}`,
    events: total.events,
    appends: total.appends,
    acknowledged: total.acknowledged,
    topicRecords: total.topicRecords,
    ...counts,
    cpuMinutes: round(cpuMinutes),
    hoursPerCpuMinute: round(simulatedHours / cpuMinutes),
  };
  if (args.json) {
    print(JSON.stringify(summary));
  } else {
    for (const [name, value] of Object.entries(summary)) print(`${name.padEnd(18)} ${value}`);
  }
  return total.violations > 0 ? 1 : 0;
}

function round(value: number): number {
  return Math.round(value * 1_000) / 1_000;
}

process.exitCode = await main();
