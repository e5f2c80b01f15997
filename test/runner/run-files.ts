import { spawn, type ChildProcess } from "node:child_process";
import { join } from "node:path";
import { createInterface } from "node:readline";
import type { Readable, Writable } from "node:stream";

import { killTree } from "./kill-tree.ts";
import type { Progress } from "./progress.ts";
import { MARKS_OF_FILE } from "./reporter.ts";
import { addToTally, FILES_FD, TALLY_FD } from "./tally.ts";
import type { FileToRun, Tally, WorkerLine } from "./tally.ts";

export interface RunOptions {
  /** After this number of files, the next file gets a new process. */
  readonly filesPerProcess: number;
  /** A regular expression for the names of the tests to run. */
  readonly namePattern: string | undefined;
  /** The seed of the property tests. */
  readonly seed: number;
  /** If no test finishes for this time, the process counts as hung. */
  readonly silentMsMax: number;
  /** The checkout of the files, which is also the working directory. */
  readonly root: string;
  /** Kills the process, together with the programs that its tests have started. */
  readonly signal: AbortSignal;
  readonly progress: Progress;
  /** Print a line for each test, not only for those that fail. */
  readonly isVerbose: boolean;
}

/** Takes a file from the queue, possibly after a wait. Resolves with undefined if none is left. */
export type TakeFile = () => Promise<string | undefined>;

/** Node and its loader have at least this time to start on a busy machine. */
const STARTING_MS_MIN = 60_000;

/** Whether Node's test runner has the hook that `error-owner.ts` replaces. Node 22 loads the runner differently. */
const HAS_HOOK = Number.parseInt(process.versions.node, 10) < 22;

const here = import.meta.dirname;

/** Node's flags take the `C:` of a path on Windows for the scheme of a URL. */
function urlOf(name: string): string {
  return new URL(name, import.meta.url).href;
}

/** Runs test files one after the other, until none is left. Prints and counts the results. */
export async function runFiles(take: TakeFile, tally: Tally, options: RunOptions): Promise<void> {
  for (let file = await take(); file !== undefined; file = await take()) {
    await runProcess(file, take, tally, options);
  }
}

/** Resolves when the process has ended, which may be before the queue is empty. */
async function runProcess(
  first: string,
  take: TakeFile,
  tally: Tally,
  options: RunOptions,
): Promise<void> {
  const child = startWorker(options);
  const run = new Run(child, first, take, tally, options);
  const stop = (): void => killTree(child);
  options.signal.addEventListener("abort", stop);
  const how = await new Promise<string>((resolve, reject) => {
    child.on("error", reject);
    child.on("close", (code, signal) => resolve(signal ?? `exit ${code ?? "?"}`));
  });
  options.signal.removeEventListener("abort", stop);
  const trouble = run.ended(how);
  if (trouble === undefined || options.signal.aborted) return;
  tally.failed.push(trouble);
  tally.failedFiles.add(run.file);
  options.progress.print(`✖ ${trouble}\n`);
}

function startWorker({ namePattern, root }: RunOptions): ChildProcess {
  // With several patterns, a test must match one of them.
  const patterns =
    namePattern === undefined ? [] : [namePattern, ...MARKS_OF_FILE.map((mark) => `^${mark}$`)];
  const flags = [
    ...process.execArgv,
    ...(HAS_HOOK ? [`--import=${urlOf("error-owner.ts")}`] : []),
    "--max-semi-space-size=32",
    "--disable-warning=ExperimentalWarning",
    // grpc-js uses the IP address as the server name if there is no other.
    "--disable-warning=DEP0123",
    `--test-reporter=${urlOf("reporter.ts")}`,
    "--test-reporter-destination=stdout",
    ...patterns.map((pattern) => `--test-name-pattern=${pattern}`),
  ];
  return spawn(process.execPath, [...flags, join(here, "worker.ts")], {
    cwd: root,
    env: workerEnvironment(),
    stdio: ["ignore", "inherit", "inherit", "pipe", "pipe"],
  });
}

/**
 * The timeout of a file's tests (see `test-timeout.ts`). It is a fraction of `silentMsMax`, so that it expires before
 * the process is killed, and grows with `--patience`. Deep and system tests wait for builds and other programs.
 */
function timeoutMsOf(file: string, { silentMsMax }: RunOptions): number {
  if (/\.(deep\.test|system)\.ts$/.test(file)) return 0.9 * silentMsMax;
  return (file.endsWith(".slow.test.ts") ? 0.4 : 0.2) * silentMsMax;
}

/** Without the settings of the developer's shell, which name real servers, files and collectors. */
function workerEnvironment(): NodeJS.ProcessEnv {
  const setting = /^(PROGLOG_(?!DEBUG_TELEMETRY$|REQUIRE_ALL$)|OTEL_|CONFIG_DIR$)/;
  return Object.fromEntries(Object.entries(process.env).filter(([name]) => !setting.test(name)));
}

/** One process with its files and results. */
class Run {
  readonly #child: ChildProcess;
  readonly #take: TakeFile;
  readonly #tally: Tally;
  readonly #options: RunOptions;
  #given = 0;
  #file: string;
  /** Undefined while no file is running. */
  #fileStartedAtMs: number | undefined;
  #last = "the start";
  #failed = 0;
  #isHung = false;
  #isDone = false;
  /** The process waits for its next file, so its silence is expected. */
  #isWaiting = false;
  #hasEnded = false;
  #watchdog: NodeJS.Timeout;

  constructor(
    child: ChildProcess,
    first: string,
    take: TakeFile,
    tally: Tally,
    options: RunOptions,
  ) {
    this.#child = child;
    this.#file = first;
    this.#take = take;
    this.#tally = tally;
    this.#options = options;
    this.#watchdog = setTimeout(this.#giveUp, Math.max(STARTING_MS_MIN, options.silentMsMax));
    const lines = createInterface({ input: child.stdio[TALLY_FD] as Readable });
    lines.on("line", (text) => this.#heard(JSON.parse(text) as WorkerLine));
    // The process may end before it reads from the pipe.
    child.stdio[FILES_FD]?.on("error", () => undefined);
  }

  /** The file that is running, or that ran last. */
  get file(): string {
    return this.#file;
  }

  /**
   * Called when the process has ended. Returns undefined if it reported all results, otherwise the
   * problem.
   */
  ended(how: string): string | undefined {
    this.#hasEnded = true;
    clearTimeout(this.#watchdog);
    this.#endFile();
    const seconds = this.#options.silentMsMax / 1_000;
    const file = this.#file;
    const last = this.#last;
    if (this.#isHung) {
      return `nothing happened for ${seconds} s after ${last}: a test hangs, or left something open, in ${file}`;
    }
    if (!this.#isDone) return `the process ended (${how}) too early, after ${last}, in ${file}`;
    // An error after the end of its test fails no test.
    if (how !== "exit 0" && this.#failed === 0) return `an error that belongs to no test (${how})`;
    return undefined;
  }

  readonly #giveUp = (): void => {
    this.#isHung = true;
    killTree(this.#child);
  };

  #heard(line: WorkerLine): void {
    if (line.outcome === "ready") {
      this.#endFile();
      void this.#giveNext();
      return;
    }
    if (!this.#isWaiting) this.#restartWatchdog();
    this.#last = `"${line.name}"`;
    if (line.outcome === "failed") {
      this.#failed++;
      this.#tally.failedFiles.add(this.#file);
    }
    addToTally(this.#tally, line);
    const { progress, isVerbose } = this.#options;
    if (isVerbose || line.outcome === "failed") progress.print(line.report);
    progress.endTest();
  }

  #endFile(): void {
    if (this.#fileStartedAtMs === undefined) return;
    this.#tally.fileDurationsMs.set(this.#file, performance.now() - this.#fileStartedAtMs);
    this.#fileStartedAtMs = undefined;
  }

  #restartWatchdog(): void {
    clearTimeout(this.#watchdog);
    this.#watchdog = setTimeout(this.#giveUp, this.#options.silentMsMax);
  }

  async #nextFile(): Promise<string | undefined> {
    if (this.#given === 0) return this.#file;
    return this.#given < this.#options.filesPerProcess ? await this.#take() : undefined;
  }

  async #giveNext(): Promise<void> {
    clearTimeout(this.#watchdog);
    this.#isWaiting = true;
    const file = await this.#nextFile();
    this.#isWaiting = false;
    // `ended` has then failed the run.
    if (this.#hasEnded) return;
    this.#restartWatchdog();
    const answer = this.#child.stdio[FILES_FD] as Writable;
    if (file === undefined) {
      this.#isDone = true;
      answer.end();
      return;
    }
    this.#given++;
    this.#options.progress.beginFile();
    this.#file = file;
    this.#fileStartedAtMs = performance.now();
    const { seed } = this.#options;
    const next: FileToRun = { path: file, timeoutMs: timeoutMsOf(file, this.#options), seed };
    answer.write(`${JSON.stringify(next)}\n`);
  }
}
