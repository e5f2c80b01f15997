/** Maps option names of BullMQ and kafkajs to their proglog equivalents, so that messages can suggest them. */

interface OptionHint {
  /** Matches the calls for which the hint is shown. Elsewhere, the same name may mean something else. */
  readonly calls: RegExp;
  readonly hint: string;
}

const APPENDS = /produce|send|append|toRecord/;
const WORKERS = /^(?:run|consumer)/;

/** The names of a delay: proglog's own, and those of BullMQ, pg-boss and Graphile Worker. */
const DELAYS = ["delayMs", "at", "cron", "delay", "startAfter", "runAt"];
const DELAY_HINT = "to delay a record, use produce(record, { delayMs }), or its at or cron option";

const OPTION_HINTS: ReadonlyMap<string, OptionHint> = new Map(
  Object.entries({
    ...Object.fromEntries(DELAYS.map((name) => [name, { calls: APPENDS, hint: DELAY_HINT }])),
    dedupeId: {
      calls: APPENDS,
      hint: "use topic.produce(record, { dedupeId }), which batches concurrent calls",
    },
    jobId: {
      calls: APPENDS,
      hint: "use topic.produce(record, { jobId }), which batches concurrent calls",
    },
    deduplication: { calls: APPENDS, hint: "use topic.produce(record, { dedupeId, dedupeMs })" },
    repeat: { calls: APPENDS, hint: "use topic.produce(record, { id, cron })" },
    attempts: { calls: APPENDS, hint: "use consumer(group, { attempts })" },
    limiter: { calls: WORKERS, hint: "use consumer(group, { ratePerSecond })" },
    brokers: {
      calls: /^connect/,
      hint: "pass the server's gRPC address, or its HTTP URL in a browser, as the first argument; the Kafka port will not work",
    },
  }),
);

/** Returns the hint for an option that `call`, such as `produce()`, does not have. */
export function optionHint(call: string, name: string): string | undefined {
  const entry = OPTION_HINTS.get(name);
  return entry?.calls.test(call) === true ? entry.hint : undefined;
}
