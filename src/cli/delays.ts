/** Delays, schedules and deduplication in `produce` and `topic describe`. */
import { type Command, InvalidArgumentError, Option } from "commander";
import { invalid, isInternalTopic, parseMoment, printable, ProglogError } from "#base";
import type {
  Client,
  DelayedRecords,
  RecordInput,
  ScheduleOptions,
  Topic,
  TopicInfo,
  WholeTopic,
} from "#clients/node";
import * as limits from "./limits.ts";
import { withUnit } from "./operator.ts";
import { notice } from "./output/notice.ts";
import { table } from "./output/table.ts";
import { counted } from "./output/words.ts";
import type { Context } from "./run.ts";

export interface DelayChoice {
  readonly delay?: number;
  readonly at?: number;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly id?: string;
  readonly dedupeId?: string;
  readonly dedupeWindow?: number;
}

export function addDelayOptions(command: Command): void {
  const options = [
    new Option("--delay <duration>", "append the records after this time, like 90s or 7d")
      .argParser(withUnit)
      .conflicts(["at", "cron"]),
    new Option("--at <time>", "append the records at this time (without a zone: UTC)")
      .argParser(moment)
      .conflicts("cron"),
    new Option(
      "--cron <fields>",
      'append the record at these times, like "0 9 * * MON"; needs --id',
    ),
    new Option("--time-zone <name>", "for --cron, like Europe/Berlin (default: UTC)"),
    new Option(
      "--id <text>",
      "replace the pending record with this id; proglog topic cancel removes it",
    ),
    new Option("--dedupe-id <text>", "drop the record if this id was used within the window"),
    new Option("--dedupe-window <duration>", "for --dedupe-id (default: 1h)").argParser(withUnit),
  ];
  for (const option of options) command.addOption(option.conflicts("compression"));
}

function moment(text: string): number {
  const atMs = parseMoment(text);
  if (atMs !== undefined) return atMs;
  throw new InvalidArgumentError("Give a time like 2026-01-31 or 2026-01-31T12:00:00+02:00.");
}

/** Undefined without any of the flags. */
export function scheduleOf(choice: DelayChoice): ScheduleOptions | undefined {
  const { delay: delayMs, at, cron, timeZone, id, dedupeId, dedupeWindow: dedupeMs } = choice;
  const time = delayMs ?? at ?? cron;
  if (id !== undefined && time === undefined) throw invalid("--id needs --delay, --at or --cron");
  if (timeZone !== undefined && cron === undefined) throw invalid("--time-zone needs --cron");
  if (dedupeMs !== undefined && dedupeId === undefined)
    throw invalid("--dedupe-window needs --dedupe-id");
  if ((time ?? dedupeId) === undefined) return undefined;
  return { delayMs, at, cron, timeZone, id, dedupeId, dedupeMs } as ScheduleOptions;
}

/** Prints a line for each accepted record, with the id that cancels it. */
export async function produceScheduled(
  context: Context,
  topic: Topic | WholeTopic,
  records: AsyncIterable<RecordInput>,
  schedule: ScheduleOptions,
): Promise<void> {
  const { signal, out } = context;
  const isSingle = (schedule.id ?? schedule.dedupeId) !== undefined;
  for await (const record of isSingle ? await atMostOne(records) : records) {
    const answer = await topic.produce(record, { ...schedule, signal });
    const due =
      answer.id === ""
        ? "the record was appended"
        : `${printable(answer.id)} is due at ${answer.at.toISOString()}`;
    context.print(answer, answer.duplicate ? "the record is a duplicate, and was dropped" : due);
    await out.flush();
    if (out.isClosed && !isSingle)
      throw new ProglogError(
        "STORAGE_FAILED",
        "standard output was closed: the rest of the input was not read",
      );
  }
}

/** Of several records with one id, all but one would be lost. */
async function atMostOne(records: AsyncIterable<RecordInput>): Promise<RecordInput[]> {
  const all: RecordInput[] = [];
  for await (const record of records) {
    if (all.push(record) > 1)
      throw invalid(
        "--id and --dedupe-id name one record, but there are several: nothing was sent",
      );
  }
  return all;
}

/** Undefined if there are none to show. A description must also work without a leader, and for 0.3.0. */
export async function delayedIn(
  context: Context,
  client: Client,
  topic: TopicInfo,
): Promise<DelayedRecords | undefined> {
  if (isInternalTopic(topic)) return undefined;
  const timeout = AbortSignal.timeout(limits.describeDelayedTimeoutMs);
  try {
    const delayed = await client.delayed(topic.name, {
      signal: AbortSignal.any([context.signal, timeout]),
    });
    return delayed.count === 0 ? undefined : delayed;
  } catch (caught) {
    context.signal.throwIfAborted();
    const { code, message } = ProglogError.from(caught);
    if (code !== "PERMISSION_DENIED" && code !== "UNKNOWN_METHOD") {
      notice(
        context,
        `delayed records are not shown: ${timeout.aborted ? "no leader has answered in time" : message}`,
      );
    }
    return undefined;
  }
}

export function delayedText({ count, approximate, records }: DelayedRecords): string {
  const rows = records.map(({ atMs, id, cron, timeZone, key, value }) => [
    new Date(atMs).toISOString(),
    id,
    cron === "" ? "-" : `${cron} ${timeZone}`,
    key ?? "-",
    value ?? "-",
  ]);
  const problems = records.filter(({ problem }) => problem !== "");
  return [
    `${approximate ? "about " : ""}${counted(count, "delayed record")}${count > rows.length ? `; the next ${rows.length}` : ""}:`,
    table([["due", "id", "schedule", "key", "value"], ...rows]),
    ...problems.map(({ id, problem }) => printable(`${id} could not be appended: ${problem}`)),
  ].join("\n");
}
