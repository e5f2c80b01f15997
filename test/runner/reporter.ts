import type { TestEvent } from "node:test/reporters";
import { inspect } from "node:util";

import { tell, type TallyLine } from "./tally.ts";

type Finished = Extract<TestEvent, { type: "test:pass" | "test:fail" }>;

const MARKS = { passed: "✔", failed: "✖", skipped: "﹣" } as const;
/**
 * The reason that Node 20 reports for tests that `--test-name-pattern` excludes; later versions
 * report nothing.
 */
const NOT_SELECTED = "test name does not match pattern";
/** The names of the worker's own tests before and after the tests of a file. */
export const MARKS_OF_FILE = ["the beginning of a test file", "the end of a test file"] as const;
/** Node's text for an error after the end of its test. The process then exits with 1. */
const LATE_ERROR = /^(Error|Warning): .*(generated asynchronous activity after|triggered an )/;

/**
 * Reports one line for each test with its full name, and the error of a failed test below it. The
 * output is sent to the runner, which prints it. Node requires a default export here.
 */
export default async function* report(
  events: AsyncIterable<TestEvent>,
): AsyncGenerator<string, void> {
  const names: string[] = [];
  const lateErrors = new Set<string>();
  for await (const event of events) {
    if (event.type === "test:start") {
      names.length = event.data.nesting;
      names.push(event.data.name);
    }
    if (event.type === "test:diagnostic" && LATE_ERROR.test(event.data.message)) {
      const name = event.data.message;
      // Hundreds of calls may fail in the same way, which would hide the earlier output.
      if (lateErrors.has(name)) continue;
      lateErrors.add(name);
      tell({ outcome: "failed", name, durationMs: 0, report: `✖ ${name}\n` });
    }
    if (event.type !== "test:pass" && event.type !== "test:fail") continue;
    const name = [...names.slice(0, event.data.nesting), event.data.name].join(" › ");
    if (isMarkOfFile(name)) continue;
    const line = tallyLine(event, name);
    if (line === undefined) continue;
    const reason = line.reason === undefined ? "" : ` (${line.reason})`;
    const head = `${MARKS[line.outcome]} ${name}${reason} ${line.durationMs.toFixed(0)} ms\n`;
    const why = event.type === "test:fail" ? describeError(event.data.details.error) : "";
    tell({ ...line, report: head + why });
  }
}

function isMarkOfFile(name: string): boolean {
  return MARKS_OF_FILE.some((mark) => mark === name);
}

/**
 * Undefined for results whose tests were already counted: suites that ran, and parents of failed tests. A skipped suite
 * counts, because Node reports none of its tests.
 */
function tallyLine({ type, data }: Finished, name: string): Omit<TallyLine, "report"> | undefined {
  const durationMs = data.details.duration_ms;
  if (type === "test:fail") {
    const { failureType } = data.details.error as { failureType?: string };
    return failureType === "subtestsFailed" ? undefined : { outcome: "failed", name, durationMs };
  }
  if (data.skip === NOT_SELECTED) return undefined;
  if (data.skip === undefined || data.skip === false) {
    return data.details.type === "suite" ? undefined : { outcome: "passed", name, durationMs };
  }
  return { outcome: "skipped", name, durationMs, reason: String(data.skip) };
}

function describeError(error: Error): string {
  const text = inspect(error.cause ?? error, { depth: 4 });
  const ours = text.split("\n").filter((line) => !line.includes("(node:internal/test_runner"));
  return ours.map((line) => `    ${line}\n`).join("");
}
