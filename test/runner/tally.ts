import { writeSync } from "node:fs";

/**
 * The protocol from a worker to the runner: one JSON object per line on file descriptor 3. Tests
 * cannot write to it by accident, and a crash loses nothing. A process that ends without reporting
 * the end of its last file has failed, whatever its exit code.
 */
export const TALLY_FD = 3;
/**
 * The file descriptor on which a ready worker gets the next `FileToRun` as a line of JSON, or the end of the stream.
 */
export const FILES_FD = 4;

/** The result of a test. */
export interface TallyLine {
  readonly outcome: "passed" | "failed" | "skipped";
  /** The full name, including the names of its suites. */
  readonly name: string;
  readonly durationMs: number;
  /** The reason why it was skipped. */
  readonly reason?: string;
  /** The lines to print. */
  readonly report: string;
}

/** `ready`: the previous file has ended completely, and the worker can take another one. */
export type WorkerLine = TallyLine | { readonly outcome: "ready" };

export interface Tally {
  passed: number;
  /** The names of failed tests. */
  readonly failed: string[];
  /** The files that were running when a failure was reported. */
  readonly failedFiles: Set<string>;
  readonly skipped: TallyLine[];
  readonly slowest: TallyLine[];
  /** The time from the start of each file to its end, by path. */
  readonly fileDurationsMs: Map<string, number>;
}

export function emptyTally(): Tally {
  return {
    passed: 0,
    failed: [],
    failedFiles: new Set(),
    skipped: [],
    slowest: [],
    fileDurationsMs: new Map(),
  };
}

const SLOWEST_SHOWN = 5;

/**
 * Characters that end a line for a line reader but not in JSON. Names of tests may contain them.
 */
const SEPARATORS = /[\u2028\u2029]/g;

/** Sends a line from a worker to the runner. */
export function tell(line: WorkerLine): void {
  const json = JSON.stringify(line).replaceAll(SEPARATORS, "?");
  writeSync(TALLY_FD, `${json}\n`);
}

export function addToTally(tally: Tally, line: TallyLine): void {
  if (line.outcome === "passed") tally.passed++;
  else if (line.outcome === "failed") tally.failed.push(line.name);
  else tally.skipped.push(line);
  tally.slowest.push(line);
  tally.slowest.sort((a, b) => b.durationMs - a.durationMs);
  tally.slowest.length = Math.min(tally.slowest.length, SLOWEST_SHOWN);
}

/** What the runner sends to a worker on `FILES_FD`. */
export interface FileToRun {
  readonly path: string;
  readonly timeoutMs: number;
  /** The seed of the file's property tests. */
  readonly seed: number;
}
