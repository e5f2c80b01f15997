import { type Command, Option } from "commander";
import { ALL_PARTITIONS, textPrefix } from "#base";
import type { Job, ListableState } from "#clients/node";
import { connectTo, wholeNumber } from "../client-options.ts";
import {
  addJobCommand,
  type JobOptions,
  showJob,
  statusToJson,
  WAIT_HELP,
  withGroup,
  withJob,
} from "../job-state.ts";
import { type OperatorContext, subcommandsOf } from "../operator.ts";
import { table } from "../output/table.ts";
import { contentToJson } from "../pending.ts";
import type { Run } from "../run.ts";

const HEADINGS = [
  "job id",
  "partition",
  "offset",
  "attempts",
  "next attempt",
  "key",
  "value",
  "last error",
];
/** A long list is printed as several tables, so that it needs little memory. */
const TABLE_ROWS_MAX = 1_000;
const CELL_BYTES_MAX = 60;

interface ListOptions extends JobOptions {
  readonly state: ListableState;
  readonly search?: string;
  readonly limit?: number;
}

export function define(command: Command, run: Run): void {
  const add = subcommandsOf<JobOptions>(command, run);
  addJobCommand(command, run, "state");
  withJob(
    add("wait", WAIT_HELP, (context, options, group) =>
      showJob(context, { ...options, wait: true }, group),
    ),
  );
  withGroup(
    subcommandsOf<ListOptions>(command, run)(
      "list",
      "list a group's jobs in one state; with --json, one line for each",
      list,
    ),
  )
    .addOption(
      new Option("--state <state>", "state of the jobs; waiting includes delayed ones")
        .choices(["waiting", "active", "retrying", "dead", "finished"])
        .default("waiting"),
    )
    .option("--search <text>", "only jobs whose id, key or value contains this text, ignoring case")
    .option("--limit <count>", "maximum number of jobs (default: all)", wholeNumber(1));
  withJob(add("cancel", "stop a delayed, waiting or retrying job", cancel));
  withJob(add("retry", "redrive a dead job, or run a retrying one now", retry));
}

async function list(context: OperatorContext, options: ListOptions, group: string): Promise<void> {
  const { signal, json, out } = context;
  const { state, search, limit } = options;
  await using client = connectTo(context, options);
  const topic = client.topic(options.topic, { partition: ALL_PARTITIONS });
  const rows: string[][] = [];
  let count = 0;
  for await (const job of topic.jobs(group, { state, search, signal })) {
    const { record, ...status } = job;
    if (json) {
      out.json({
        ...statusToJson(status),
        timestampMs: record.timestampMs,
        ...contentToJson(record),
      });
    } else if (rows.push(rowOf(job)) === TABLE_ROWS_MAX) {
      out.line(`${table([HEADINGS, ...rows.splice(0)])}\n`);
    }
    if (out.isFull) await out.flush();
    if (++count === limit) break;
  }
  if (rows.length > 0) out.line(table([HEADINGS, ...rows]));
  if (count === 0 && !json) out.line(`no ${state} jobs found`);
}

function rowOf({
  jobId,
  partition,
  offset,
  attempts,
  nextAttemptAt,
  record,
  error = "",
}: Job<ListableState>): string[] {
  const facts = [jobId, partition, offset, attempts, nextAttemptAt?.toISOString()];
  const texts = [record.keyText(), record.text(), error.split("\n", 1).join()];
  return [...facts.map((fact) => String(fact ?? "-")), ...texts.map(cellOf)];
}

function cellOf(text: string): string {
  const prefix = textPrefix(text, CELL_BYTES_MAX);
  return prefix === text ? text || "-" : `${prefix}...`;
}

/** Like `retry`, it succeeds even if it changes nothing, so that scripts can repeat it. */
async function cancel(context: OperatorContext, options: JobOptions, group: string): Promise<void> {
  await using client = connectTo(context, options);
  const topic = client.topic(options.topic, { partition: ALL_PARTITIONS });
  const cancelled = await topic.cancelJob(group, options, { signal: context.signal });
  context.print(
    { cancelled },
    cancelled
      ? "the job was cancelled"
      : "nothing was cancelled: the job is not delayed, waiting or retrying",
  );
}

async function retry(context: OperatorContext, options: JobOptions, group: string): Promise<void> {
  await using client = connectTo(context, options);
  const topic = client.topic(options.topic, { partition: ALL_PARTITIONS });
  const retried = await topic.retryJob(group, options, { signal: context.signal });
  context.print(
    { retried },
    retried ? "the job will run again" : "nothing was retried: the job is not dead or retrying",
  );
}
