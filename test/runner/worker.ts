import { read } from "node:fs";
import { relative } from "node:path";
import { afterEach, test } from "node:test";
import { setImmediate, setTimeout as pause } from "node:timers/promises";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import fc from "fast-check";

import { guardPorts } from "./port-guard.ts";
import { MARKS_OF_FILE } from "./reporter.ts";
import { FILES_FD, type FileToRun, tell } from "./tally.ts";
import { timeOutTests } from "./test-timeout.ts";

const [BEGINNING, END] = MARKS_OF_FILE;
/** The interval at which the worker checks whether resources of a file are still open. */
const LOOK_MS = 5;
const LINE_BYTES_MAX = 4096;
/**
 * Sockets are listed even if they do not keep the process alive. One that does is detected at the
 * end.
 */
const MAY_STAY: ReadonlySet<string> = new Set(["TCPSocketWrap", "TLSWrap", "PipeWrap"]);

/**
 * Runs test files in this process, one after the other, as the runner sends them. A file that
 * cannot be loaded is a failure. A file starts only when the previous one has finished and left
 * nothing open. If something stays open, the runner's time limit ends the process.
 */
async function runFiles(): Promise<void> {
  const open = stillOpen();
  const beginFile = guardPorts();
  const setTimeoutMs = timeOutTests();
  for (let file = await nextFile(); file !== undefined; file = await nextFile()) {
    beginFile();
    setTimeoutMs(file.timeoutMs);
    fc.configureGlobal({ seed: file.seed });
    await load(file.path);
    // Node runs tests in the order of their creation.
    await test(END, () => undefined);
    // If a test mocks a method twice, Node restores the first mock, which would stop the clock of later files.
    Reflect.deleteProperty(performance, "now");
    while (hasMore(stillOpen(), open)) await pause(LOOK_MS);
  }
}

/**
 * The worker reads the next path only between files, so that Node can detect a test that waits for
 * something that cannot happen.
 */
async function nextFile(): Promise<FileToRun | undefined> {
  tell({ outcome: "ready" });
  const buffer = Buffer.alloc(LINE_BYTES_MAX);
  const { bytesRead } = await promisify(read)(FILES_FD, { buffer });
  if (bytesRead === 0) return undefined;
  return JSON.parse(buffer.toString("utf8", 0, bytesRead)) as FileToRun;
}

/** Loads a file completely before its first test starts. */
async function load(path: string): Promise<void> {
  let begin = (): void => undefined;
  const isLoaded = new Promise<void>((resolve) => (begin = resolve));
  void test(BEGINNING, () => isLoaded);
  try {
    await import(pathToFileURL(path).href);
  } catch (error) {
    void test(`${relative(process.cwd(), path)} loads`, () => {
      throw error;
    });
  }
  begin();
}

/** The resources that keep this process alive, by type. */
function stillOpen(): Map<string, number> {
  const counts = new Map<string, number>();
  for (const kind of process.getActiveResourcesInfo()) {
    if (!MAY_STAY.has(kind)) counts.set(kind, (counts.get(kind) ?? 0) + 1);
  }
  return counts;
}

function hasMore(now: Map<string, number>, before: Map<string, number>): boolean {
  return [...now].some(([kind, count]) => count > (before.get(kind) ?? 0));
}

// Tests with a disk in memory never yield to the event loop, which would delay their reports.
afterEach(() => setImmediate());
await runFiles();
