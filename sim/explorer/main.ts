/** `npm run explore`. `docs/internals/explorer.md` describes the method. */
import { parseArgs } from "node:util";
import { errorText } from "../../src/base/index.ts";
import { print, refuse } from "../command-line.ts";
import { OVERLAP_BUGS } from "./bugs/bugs.ts";
import { loadExplorer } from "./bugs/plant.ts";
import { describeKinds, summarize } from "./report.ts";
import { OUTCOMES, parseSchedule } from "./schedule.ts";
import { snapshotOf, STATE_NAMES, SUBJECTS } from "./snapshot.ts";
import { runSolo } from "./solo.ts";
import { runOnWorkers } from "./workers.ts";

const HELP = `Usage: npm run explore -- [options]

Holds one storage operation at a disk, archive or peer call, runs a second one,
and compares the log with a model. Exits with 1 after a violation.

  --schedules N    the number of schedules (default: one per pair and state)
  --seed N         selects the sample (default: 1)
  --workers N      the number of processes; does not change the sample (default: 1)
  --subject LIST   replica, embedded
  --state LIST     the starting states
  --first LIST     the operations that are held
  --second LIST    the operations that run meanwhile
  --outcome LIST   how the held call ends: ${OUTCOMES.join(", ")}
  --bug NAME       plant a bug
  --repeat ID      run one schedule, and print its trace
  --list           print the states, their operations and the planted bugs
  --help           print this text

Lists are comma-separated, and select everything by default.`;

const TEXT = { type: "string" } as const;
const OPTIONS = {
  schedules: TEXT,
  seed: TEXT,
  workers: TEXT,
  subject: TEXT,
  state: TEXT,
  first: TEXT,
  second: TEXT,
  outcome: TEXT,
  bug: TEXT,
  repeat: TEXT,
  list: { type: "boolean" },
  help: { type: "boolean" },
} as const;

type Flags = ReturnType<typeof parseArgs<{ options: typeof OPTIONS }>>["values"];

function readFlags(): Flags {
  try {
    return parseArgs({ options: OPTIONS }).values;
  } catch (error) {
    return refuse(`${errorText(error)}; npm run explore -- --help lists the options`);
  }
}

function readCount(flag: string, text: string | undefined): number | undefined {
  if (text === undefined) return undefined;
  if (/^[1-9]\d{0,8}$/.test(text)) return Number(text);
  return refuse(`--${flag} must be an integer from 1 to 999999999, not "${text}"`);
}

function readName<T extends string>(what: string, name: string, known: readonly T[]): T {
  const found = known.find((each) => each === name);
  return found ?? refuse(`unknown ${what} "${name}"; use ${[...new Set(known)].join(", ")}`);
}

function readList<T extends string>(
  what: string,
  text: string | undefined,
  known: readonly T[],
): readonly T[] {
  return text?.split(",").map((name) => readName(what, name, known)) ?? known;
}

function readStates({ subject, state }: Flags): readonly string[] {
  const names = readList(
    "subject",
    subject,
    SUBJECTS.map(({ name }) => name),
  );
  const subjects = SUBJECTS.filter(({ name }) => names.includes(name));
  return readList(
    "state",
    state,
    subjects.flatMap(({ states }) => Object.keys(states)),
  );
}

async function list(states: readonly string[]): Promise<void> {
  print("Operations with their number of calls; in parentheses if they lack their usual work:");
  for (const state of states) {
    const snapshot = await snapshotOf(state);
    const texts: string[] = [];
    for (const [name, operation] of snapshot.operations) {
      const { calls, hasWorked } = await runSolo(await snapshot.open(), operation);
      texts.push(hasWorked ? `${name} ${calls.length}` : `(${name} ${calls.length})`);
    }
    print(`  ${state}: ${texts.join(", ")}`);
  }
  print("Planted bugs:");
  for (const { name, why } of OVERLAP_BUGS) print(`  ${name}: ${why}`);
}

async function repeat(id: string, bug: string | undefined): Promise<void> {
  const schedule =
    parseSchedule(id) ?? refuse(`"${id}" is not a schedule; copy it from a "repeat:" line`);
  const { operations } = await snapshotOf(readName("state", schedule.state, STATE_NAMES));
  for (const name of [schedule.first, schedule.second]) {
    readName("operation", name, [...operations.keys()]);
  }
  const { runSchedule } = await loadExplorer(bug);
  const { violation } = await runSchedule(schedule, print);
  print(violation ?? "no violation");
  if (violation !== undefined) process.exitCode = 1;
}

async function search(flags: Flags): Promise<void> {
  const operations = SUBJECTS.flatMap((subject) => Object.keys(subject.operations));
  const job = {
    seed: readCount("seed", flags.seed) ?? 1,
    schedules: readCount("schedules", flags.schedules),
    states: readStates(flags),
    first: readList("operation", flags.first, operations),
    second: readList("operation", flags.second, operations),
    outcomes: readList("outcome", flags.outcome, OUTCOMES),
    bug: flags.bug,
  };
  const workers = readCount("workers", flags.workers) ?? 1;
  const { exploration, cpuSeconds } = await runOnWorkers(job, workers);
  const count =
    exploration.totals.get("all") ?? refuse("the filters select no schedule; see --list");
  if (exploration.findings.length > 0) {
    print(
      ["\nViolations by kind:", ...describeKinds(exploration.findings, job.bug), ""].join("\n"),
    );
    process.exitCode = 1;
  }
  print(summarize(exploration).join("\n"));
  print(
    `CPU time: ${cpuSeconds.toFixed(0)} s, ${(count / cpuSeconds).toFixed(0)} schedules per second`,
  );
}

const flags = readFlags();
if (flags.bug !== undefined) {
  readName(
    "bug",
    flags.bug,
    OVERLAP_BUGS.map(({ name }) => name),
  );
}
if (flags.help === true) print(HELP);
else if (flags.list === true) await list(readStates(flags));
else if (flags.repeat === undefined) await search(flags);
else await repeat(flags.repeat, flags.bug);
