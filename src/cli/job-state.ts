/** What `proglog job` and `proglog group job` share. */
import { type Command, Option } from "commander";
import { ALL_PARTITIONS, printable, UINT32_MAX } from "#base";
import type { JobReference, JobStatus } from "#clients/node";
import { type ClientOptions, connectTo, topicOption, wholeNumber } from "./client-options.ts";
import { type OperatorContext, subcommandsOf } from "./operator.ts";
import type { Run } from "./run.ts";

export interface JobOptions extends ClientOptions, JobReference {
  readonly topic: string;
  readonly wait?: boolean;
}

export const WAIT_HELP =
  "wait up to --timeout for the job to be finished, dead, cancelled or unknown";

export function addJobCommand(command: Command, run: Run, name = "job"): void {
  const add = subcommandsOf<JobOptions>(command, run);
  withJob(add(name, "show the state of a job in a proglog consumer group", showJob))
    .option("--wait", WAIT_HELP)
    .addHelpText(
      "after",
      "\nThe state is waiting, active, retrying, finished, dead, cancelled or unknown. The exit code is 0 for all of them.",
    );
}

export function withGroup(command: Command): Command {
  return command
    .argument("<group>", "name of the group")
    .addOption(topicOption("topic of the group").makeOptionMandatory());
}

/** Adds the arguments that name one job. */
export function withJob(command: Command): Command {
  return withGroup(command)
    .addOption(
      new Option("--job-id <text>", "the newest job with this id").conflicts(["offset", "receipt"]),
    )
    .option(
      "-p, --partition <number>",
      "partition of the record (optional if the topic has only one)",
      wholeNumber(0, UINT32_MAX),
    )
    .option("--offset <offset>", "offset of the record", wholeNumber(0))
    .option(
      "--receipt <receipt>",
      "receipt that the append returned; detects a reused offset, and alone names a delayed job",
    )
    .hook("preAction", () => {
      const { jobId, offset, receipt } = command.opts<JobOptions>();
      if ((jobId ?? offset ?? receipt) === undefined) {
        command.error("error: name the job with --job-id, --offset or --receipt");
      }
    });
}

export async function showJob(
  context: OperatorContext,
  options: JobOptions,
  group: string,
): Promise<void> {
  await using client = connectTo(context, options);
  const topic = client.topic(options.topic, { partition: ALL_PARTITIONS });
  const { signal } = context;
  const status =
    options.wait === true
      ? await topic.waitForJob(group, options, { signal, timeoutMs: 1_000 * options.timeout })
      : await topic.jobState(group, options, { signal });
  const {
    state,
    jobId,
    partition,
    offset,
    attempts,
    error,
    nextAttemptAt,
    letterOffset,
    progress,
  } = status;
  const lines: string[] = [state];
  if (jobId !== undefined) lines.push(`job id: ${jobId}`);
  if (offset !== undefined && options.offset === undefined) {
    lines.push(`partition: ${partition}`, `offset: ${offset}`);
  }
  if (attempts !== undefined) lines.push(`attempts: ${attempts}`);
  if (progress !== undefined) lines.push(`progress: ${JSON.stringify(progress)}`);
  if (nextAttemptAt !== undefined) lines.push(`next attempt: ${nextAttemptAt.toISOString()}`);
  if (error !== undefined) lines.push(`last error: ${error}`);
  if (letterOffset !== undefined) lines.push(`letter offset: ${letterOffset}`);
  context.print(statusToJson(status), lines.map(printable).join("\n"));
}

export function statusToJson({ nextAttemptAt, ...status }: JobStatus): object {
  return { ...status, nextAttemptAtMs: nextAttemptAt?.getTime() };
}
