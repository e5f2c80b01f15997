/** `proglog group job`. */
import type { Command } from "commander";
import { ALL_PARTITIONS, DEFAULT_TOPIC, printable, UINT32_MAX } from "#base";
import { type ClientOptions, connectTo, topicOption, wholeNumber } from "./client-options.ts";
import { type OperatorContext, subcommandsOf } from "./operator.ts";
import type { Run } from "./run.ts";

interface JobOptions extends ClientOptions {
  readonly topic?: string;
  readonly partition?: number;
  readonly offset: number;
  readonly receipt?: string;
  readonly wait?: boolean;
}

export function addJobCommand(command: Command, run: Run): void {
  subcommandsOf<JobOptions>(command, run)(
    "job",
    "show the state of a record in a proglog consumer group",
    showJob,
  )
    .argument("<group>", "name of the group")
    .addOption(topicOption("topic of the record").makeOptionMandatory())
    .option(
      "-p, --partition <number>",
      "partition of the record (optional if the topic has only one)",
      wholeNumber(0, UINT32_MAX),
    )
    .requiredOption("--offset <offset>", "offset of the record", wholeNumber(0))
    .option("--receipt <receipt>", "receipt that the append returned; detects a reused offset")
    .option(
      "--wait",
      "wait up to --timeout for the job's state to become finished, dead or unknown",
    )
    .addHelpText(
      "after",
      "\nThe state is waiting, active, retrying, finished, dead or unknown. The exit code is 0 for all of them.",
    );
}

async function showJob(
  context: OperatorContext,
  options: JobOptions,
  group: string,
): Promise<void> {
  const { topic: name = DEFAULT_TOPIC, partition, offset, receipt, wait = false } = options;
  await using client = connectTo(context, options);
  const topic = client.topic(name, { partition: ALL_PARTITIONS });
  const { signal } = context;
  const position = { partition, offset, receipt };
  const status = wait
    ? await topic.waitForJob(group, position, { signal, timeoutMs: 1_000 * options.timeout })
    : await topic.jobState(group, position, { signal });
  const { state, attempts, error, nextAttemptAt } = status;
  const lines: string[] = [state];
  if (attempts !== undefined) lines.push(`attempts: ${attempts}`);
  if (nextAttemptAt !== undefined) lines.push(`next attempt: ${nextAttemptAt.toISOString()}`);
  if (error !== undefined) lines.push(`last error: ${printable(error)}`);
  context.print(
    { state, attempts, error, nextAttemptAtMs: nextAttemptAt?.getTime() },
    lines.join("\n"),
  );
}
