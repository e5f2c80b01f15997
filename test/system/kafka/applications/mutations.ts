/** The bugs that `mutant.mjs` can put into an application, and how its test must then fail. */
import assert from "node:assert/strict";
import { type Application, nameOf, runProgram } from "./run.ts";

interface Expectation {
  /** The failure with a Kafka client, and with a worker. Without one, the test passes. */
  readonly kafka?: RegExp;
  readonly worker?: RegExp;
}

/** Only a failure that is found by a timeout gets a short one. */
const TIMEOUT_MS = { expected: 5_000, unexpected: 60_000 };

const crashAt = (offset: number, cause = "(left the group|stopped fetching|keeps refetching)") =>
  new RegExp(`group "billing(-server)?" ${cause}.* offset ${offset} of partition 0 of "orders"`);
const stuckAt = (offset: number) =>
  new RegExp(
    `timed out after.*"billing(-server)?".* partition 0 of "orders", from offset ${offset}`,
  );
const STUCK_WORKER = /timed out after.*"billing" is processing offset 0 of partition 0 of "orders"/;
const TYPE_ERROR = /^TypeError: Cannot read.*mutant\.mjs/s;

export const MUTATIONS: Readonly<Record<string, Expectation>> = {
  "is healthy": {},
  throws: { kafka: crashAt(0), worker: TYPE_ERROR },
  "parses bad JSON": { kafka: crashAt(0), worker: /^SyntaxError.*mutant\.mjs/s },
  rejects: { kafka: crashAt(0), worker: /the database is down.*mutant\.mjs/s },
  "fails an assertion": { kafka: crashAt(0), worker: /the order is not paid.*mutant\.mjs/s },
  hangs: { kafka: stuckAt(0), worker: STUCK_WORKER },
  pauses: { kafka: stuckAt(1), worker: /"billing".*"orders" because its group is paused/ },
  "crashes on its second record": { kafka: crashAt(1), worker: TYPE_ERROR },
  "dies in a child process": { kafka: crashAt(0, "died"), worker: STUCK_WORKER },
  "misspells its topic": {
    // Platformatic rejects the subscription itself.
    kafka: /"billing(-server)?" subscribes to "ordres".*"orders"|Unknown topic ordres/,
    worker: /"billing" is waiting for the topic "ordres".*"orders"/,
  },
  // To a broker, this is a healthy consumer of a topic that the test does not use.
  "subscribes to another topic": {},
};

/** Checks the outcome of the test. Resolves with whether it has failed. */
export async function runMutant(application: Application, mutation: string): Promise<boolean> {
  const expected = MUTATIONS[mutation]?.[application.client === "worker" ? "worker" : "kafka"];
  const timeoutMs =
    TIMEOUT_MS[expected?.source.startsWith("timed out after") ? "expected" : "unexpected"];
  const { result, output } = await runProgram("mutant.mjs", application, { mutation, timeoutMs });
  const { failure, calls } = result as { readonly failure?: string; readonly calls: number };
  const context = `${nameOf(application)} ${mutation}:\n${output}`;
  if (expected === undefined) assert.equal(failure, undefined, context);
  else assert.match(failure ?? "", expected, context);
  if (mutation === "is healthy") assert.equal(calls, 2, context);
  return failure !== undefined;
}
