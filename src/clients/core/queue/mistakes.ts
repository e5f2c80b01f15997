/** Checks the names of options, and translates those of BullMQ, which JavaScript programs pass out of habit. */
import { didYouMean, rejected } from "#base";
import { checkRetries, mustBe } from "../worker/options.ts";
import type { AddOptions } from "./types.ts";

export type Names = Readonly<Record<string, true>>;

const USE_SCHEDULE = "use schedule(id, data, { cron })";
const USE_WORK = "pass attempts and backoff to work()";
const USE_RETENTION = "set the retention of finished jobs with queue(name, { retention })";

/** Any call can report these, so the advice names the call that takes the option. */
const EQUIVALENTS: ReadonlyMap<string, string> = new Map(
  Object.entries({
    jobId: "use id in add()",
    deduplication: "use id in add()",
    delay: "use delayMs in add()",
    repeat: USE_SCHEDULE,
    cron: USE_SCHEDULE,
    everyMs: "use schedule(id, data, { everyMs })",
    pattern: "use cron in schedule()",
    every: "use everyMs in schedule()",
    tz: "use timeZone in schedule()",
    name: "jobs have no name, so put it into the data",
    opts: "pass its fields directly, as in add(data, { id }) or addAll([{ data, id }])",
    lifo: 'use priority: "high" in add()',
    parent: "there are no flows, so add the next job with job.add() in the handler",
    limiter: "use ratePerSecond in work()",
    group: "use the option tenant of add(), and perTenant of work()",
    lockDuration: "use leaseMs in work()",
    autorun: "use concurrency: 0 in work(), and assign worker.concurrency later",
    outcomes: "pass it to queue(name, { outcomes })",
    connection: "a queue uses the connection of its client",
    defaultJobOptions: USE_WORK,
    attempts: USE_WORK,
    backoff: USE_WORK,
    removeOnComplete: USE_RETENTION,
    removeOnFail:
      'discard dead jobs with cancelAll({ state: "dead" }), or use queue(name, { deadRetention })',
  }),
);

/** Throws for an unknown option, because the job would run differently than intended. */
export function checkQueueOptions(call: string, options: unknown, known: Names): void {
  if (typeof options !== "object" || options === null || Array.isArray(options)) {
    const expected = `an object like { ${Object.keys(known).join(", ")} }`;
    throw mustBe(`the options passed to ${call}`, expected, options);
  }
  for (const name in options) {
    if (known[name] === true || (options as Record<string, unknown>)[name] === undefined) continue;
    const equivalent = EQUIVALENTS.get(name);
    const names = Object.keys(known);
    const advice = equivalent ?? `its options are ${names.join(", ")}.${didYouMean(name, names)}`;
    throw rejected(`${call} has no option ${JSON.stringify(name)}: ${advice}`);
  }
}

/** Recognises `add(name, data)` and `add(name, data, options)`. `rest` is what follows the first argument. */
export function checkNotNamed(data: unknown, rest: readonly unknown[], known: Names): void {
  const [second, third] = rest;
  if (typeof data !== "string" || (second === undefined && third === undefined)) return;
  const isOption = (name: string): boolean => known[name] === true || EQUIVALENTS.has(name);
  const names = typeof second === "object" && second !== null ? Object.keys(second) : [""];
  const other = names.find((name) => name === "name" || !isOption(name));
  // `{ id: 7 }` is common as data, and would silently become the id of a job whose data is the name.
  const hasRowId = typeof (second as { readonly id?: unknown } | null)?.id === "number";
  if (other === undefined && third === undefined && !hasRowId) return;
  const idHint = hasRowId ? ", and its option id is a string" : "";
  const field = other ? `, and has no option ${JSON.stringify(other)}` : idHint;
  throw rejected(
    `add() takes (data, options), not (name, data)${field}: jobs have no name, so put it into the data, or use one queue for each kind of job`,
  );
}

/** Recognises `addAll([data])`, whose fields would otherwise be reported as misspelled options. */
export function checkHasData(job: unknown): void {
  if (typeof job === "object" && job !== null && "data" in job) return;
  throw rejected("addAll() takes [{ data, ...options }], but one of its jobs has no data");
}

/** Like `checkRetries`, but recognises BullMQ's `backoff: 1000` and `backoff: { type, delay }`. */
export function checkQueueRetries(retries: Pick<AddOptions, "attempts" | "backoff">): void {
  const backoff = Object(retries.backoff) as object;
  if (typeof retries.backoff === "number" || "type" in backoff || "delay" in backoff) {
    throw rejected(
      "backoff must be { delayMsMin, delayMsMax }: the delay doubles from the first to the second, so for a fixed delay, set both to the same value",
    );
  }
  checkRetries(retries);
}
