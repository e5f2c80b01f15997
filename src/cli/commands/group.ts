import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import {
  ALL_PARTITIONS,
  CONSUMER_ORDERS,
  printable,
  ProglogError,
  shellWord,
  stuckKeysOf,
  UINT32_MAX,
} from "#base";
import type { ConsumerOrder, GroupRange } from "#base";
import type { GroupSummary, Position } from "#clients/node";
import {
  connectTo,
  partitionsOption,
  position,
  POSITIONS,
  topicOption,
  wholeNumber,
} from "../client-options.ts";
import type { ClientOptions, PartitionsChoice } from "../client-options.ts";
import { startOf } from "../consume-group.ts";
import { addJobCommand } from "../job-state.ts";
import { heldInGroup, printWithHeld } from "../open-transactions.ts";
import { subcommandsOf } from "../operator.ts";
import type { OperatorContext } from "../operator.ts";
import { groupText, NONE, shown } from "../output/group-text.ts";
import { notice } from "../output/notice.ts";
import { table } from "../output/table.ts";
import { counted, namesInWords } from "../output/words.ts";
import type { Run } from "../run.ts";

const GROUP_HEADINGS = [
  "group",
  "state",
  "members",
  "lag",
  "bytes",
  "owner",
  "kind",
  "stuck keys",
  "dead",
];
const RESET_HEADINGS = ["topic", "partition", "old offset", "new offset"];
const ONLY_TOPIC = "the group's topic (optional if it has only one)";
const ALL_LETTERS: readonly GroupRange[] = [{ from: 0, to: Number.MAX_SAFE_INTEGER }];

interface GroupOptions extends ClientOptions, PartitionsChoice {
  readonly to?: Position;
  readonly order?: ConsumerOrder;
  readonly offset?: number;
  readonly redriven?: boolean;
}

interface CreateOptions extends ClientOptions {
  readonly topic: string;
  readonly from: Position;
  readonly order?: ConsumerOrder;
}

interface LetterOptions extends ClientOptions {
  readonly topic?: string;
  readonly offset?: readonly GroupRange[];
}

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\n--address can be any server in the cluster; requests are forwarded to the leader.\n" +
      "With an ACL, these commands need the consume permission on each of the group's topics, or\n" +
      "administer on the default topic. For list and describe, the monitor permission is enough.\n" +
      "Creating a group always needs consume. An administrator cannot change a topic's groups if an\n" +
      "ACL line denies it administer on that topic, unless it may consume the topic.",
  );
  const addCommand = subcommandsOf<GroupOptions>(command, run);
  const addNamed: typeof addCommand = (...definition) =>
    addCommand(...definition).argument("<group>", "name of the group");

  const addCreating = subcommandsOf<CreateOptions>(command, run);
  addCreating("create", "create a proglog consumer group before its first worker starts", create)
    .argument("<group>", "name of the group")
    .addOption(topicOption("topic that the group consumes").makeOptionMandatory())
    .addOption(
      new Option("--from <position>", `first record to process: ${POSITIONS}`)
        .argParser(position)
        .default("start"),
    )
    .addOption(
      new Option(
        "--order <order>",
        "ordering mode, which the workers must use too (default: key)",
      ).choices(CONSUMER_ORDERS),
    )
    .addHelpText(
      "after",
      "\nFrom then on, a topic with --keep-unfinished keeps records for the group. An existing group is not changed.\nFor proglog consume --group and for await loops, use --order partition.\nWith an ACL, the command needs the consume permission on the topic.",
    );
  addCommand("list", "list proglog and Kafka consumer groups, with their lag", list).argument(
    "[prefix]",
    "list only groups with this name prefix",
  );
  addNamed(
    "describe",
    "show the members, offsets, stuck keys and dead letters of a group, and why it is blocked",
    async (context, options, group) => {
      const details = await context.ask("DescribeGroup", { group });
      const held = await heldInGroup(context, options, details);
      printWithHeld(context, { json: details, text: groupText(details, options.address) }, held);
    },
  ).addHelpText(
    "after",
    "\nThe lag is the number of readable records from the committed offset to the end of the partition.\nIf a member has not committed yet, all records in its partition count as lag.\nA key is stuck if its oldest unfinished record has failed and is waiting to be retried.\nA postponed record is waiting because its handler requested a delay.\nWith partition ordering, a whole partition counts as one key.",
  );
  addNamed("reset", "change the committed offsets or ordering mode of an empty group", reset)
    .addOption(topicOption("topic to reset (optional for a proglog group with only one topic)"))
    .addOption(partitionsOption("partition number (default: all)"))
    .addOption(
      new Option("--to <position>", `next record to process: ${POSITIONS}`).argParser(position),
    )
    .addOption(
      new Option("--order <order>", "for proglog consumers: the ordering guarantee").choices(
        CONSUMER_ORDERS,
      ),
    )
    .hook("preAction", (self) => {
      const { to, order } = self.opts<GroupOptions>();
      if (to !== undefined || order !== undefined) return;
      self.error("error: required option '--to <position>' not specified");
    })
    .addHelpText(
      "after",
      "\nStop the group's consumers first. When restarted, they will resume from the new offsets.\nA time refers to record timestamps, as in Kafka.\nWith --order alone, each partition continues at its lowest unfinished offset.",
    );
  addNamed("delete", "delete an empty group and its committed offsets", deleteGroup)
    .addOption(
      topicOption("delete only this topic's offsets; members must not be subscribed to it"),
    )
    .addHelpText(
      "after",
      "\nA queue's group is only hidden until the queue is opened again. It keeps its progress and dead jobs.\nTo run its jobs again, use proglog group reset.",
    );
  addNamed("pause", "pause delivery to a proglog consumer group", pausing(true))
    .addOption(topicOption(ONLY_TOPIC))
    .addHelpText(
      "after",
      "\nRunning handlers can finish. The pause survives restarts, and does not stop retention.",
    );
  addNamed("resume", "resume a paused consumer group", pausing(false)).addOption(
    topicOption(ONLY_TOPIC),
  );
  const retrying = addNamed("retry", "retry failing or postponed records immediately", retry);
  orAll(
    withRecord(retrying, { isRequired: false }),
    "all failing records, and all postponed ones too",
  ).addHelpText("after", "Dead letters are not retried: use proglog group redrive.");
  withRecord(
    addNamed(
      "skip",
      "move a key's first unfinished record to the DLQ, to unblock its later records",
      skip,
    ),
    { isRequired: true },
  );
  addJobCommand(command, run);

  const addForLetters = subcommandsOf<LetterOptions>(command, run);
  withLetters(
    addForLetters("redrive", "redeliver records from a group's dead-letter queue (DLQ)", redrive),
  ).addHelpText(
    "after",
    "\nWithout --offset, all dead letters are redriven. Workers can keep running.\nEach dead letter is queued behind any existing records with the same key.",
  );
  const discarding = addForLetters(
    "discard",
    "exclude dead letters from all later redrives",
    discard,
  );
  orAll(withLetters(discarding), "all dead letters").addHelpText(
    "after",
    "\nThis cannot be undone. The records stay readable in the DLQ until they are deleted or erased.",
  );
}

/** Adds the options that select one of a group's unfinished records by topic, partition and offset. */
function withRecord(command: Command, { isRequired }: { isRequired: boolean }): Command {
  return command
    .addOption(topicOption(ONLY_TOPIC))
    .option(
      "-p, --partition <number>",
      "partition of the record (optional if the topic has only one)",
      wholeNumber(0, UINT32_MAX),
    )
    .addOption(
      new Option("--offset <offset>", "offset of the record")
        .argParser(wholeNumber(0))
        .makeOptionMandatory(isRequired),
    )
    .option("--redriven", "the record is a dead letter that was redriven")
    .addHelpText(
      "after",
      "\nproglog group describe shows the partition and the offset of these records.",
    );
}

function withLetters(command: Command): Command {
  return command
    .argument("<group>", "name of the group")
    .addOption(topicOption(ONLY_TOPIC))
    .option("--offset <offsets>", "offsets in the DLQ, such as 4,7-9; can be repeated", ranges);
}

/**
 * Adds `--all`, and requires either it or `--offset`. The command cannot be undone, so omitting `--offset` by mistake
 * must not apply it to all records.
 */
function orAll(command: Command, description: string): Command {
  return command
    .addOption(new Option("--all", description).conflicts(["offset", "partition", "redriven"]))
    .hook("preAction", (self) => {
      const { offset, all } = self.opts();
      if (offset === undefined && all === undefined) {
        self.error("error: specify either --offset or --all");
      }
    });
}

function ranges(text: string, earlier: readonly GroupRange[] = []): GroupRange[] {
  const added = text.split(",").map((part) => {
    const [, first, last = first] = /^(\d{1,15})(?:-(\d{1,15}))?$/.exec(part.trim()) ?? [];
    if (Number(first) <= Number(last)) return { from: Number(first), to: Number(last) + 1 };
    throw new InvalidArgumentError("Expected offsets or ascending ranges, such as 4,7-9.");
  });
  return [...earlier, ...added];
}

/**
 * A group reset to a timestamp can fail before the server has finished searching for the offset. This repeats the
 * request as long as each error shows that the search has advanced.
 */
async function whileSearching<T>({ terminal }: OperatorContext, ask: () => Promise<T>): Promise<T> {
  for (let last: string | undefined; ;) {
    try {
      return await ask();
    } catch (error) {
      const reached = error instanceof ProglogError ? error.details["reached"] : undefined;
      if (reached === undefined || reached === last) throw error;
      terminal.say(`still looking up offsets by timestamp; the search has reached ${reached}`);
      last = reached;
    }
  }
}

async function create(
  context: OperatorContext,
  options: CreateOptions,
  group: string,
): Promise<void> {
  const { topic, order } = options;
  const { signal } = context;
  await using client = connectTo(context, options);
  const from = await startOf(client.topic(topic, { partition: ALL_PARTITIONS }), options, signal);
  await whileSearching(context, () => client.createGroup(group, { topic, from, order, signal }));
  context.print({ group, topic }, `${group} is ready to consume ${topic}`);
}

async function reset(
  context: OperatorContext,
  options: GroupOptions,
  group: string,
): Promise<void> {
  const { to, order } = options;
  const request = { group, topic: options.topic, partition: numberOf(options), to, order };
  const response = await whileSearching(context, () => context.ask("ResetGroup", request));
  const { partitions } = response;
  const topic = options.topic ?? response.topic;
  const rows = partitions.map(({ partition, oldOffset, newOffset }) => [
    ...[topic, String(partition), shown(oldOffset), String(newOffset)],
  ]);
  const newOrder = order === undefined ? "" : `\n\nthe ordering mode is now ${order}`;
  context.print({ group, topic, partitions, order }, table([RESET_HEADINGS, ...rows]) + newOrder);
}

function pausing(paused: boolean) {
  return async (context: OperatorContext, options: GroupOptions, group: string): Promise<void> => {
    const { topic } = await context.ask("ChangeGroup", { group, topic: options.topic, paused });
    const outcome = paused
      ? `is paused: its workers will stop receiving records from ${topic}`
      : `has resumed: its workers will receive records from ${topic}`;
    context.print({ group, topic, paused }, `${printable(group)} ${outcome}`);
  };
}

async function retry(
  context: OperatorContext,
  options: GroupOptions,
  group: string,
): Promise<void> {
  const { offset, redriven } = options;
  const change =
    offset === undefined
      ? { retryAll: true }
      : { retry: { partition: numberOf(options), offset, redriven } };
  const request = { group, topic: options.topic, ...change };
  const response = await context.ask("ChangeGroup", request).catch(async (error: unknown) => {
    // The server rejects the offset of a finished record, which a dead letter is.
    if (offset !== undefined && ProglogError.from(error).code === "INVALID_ARGUMENT") {
      await suggestRedrive(context, group, options.topic);
    }
    throw error;
  });
  const { topic, paused, retried: records } = response;
  const outcome =
    records === 0
      ? `has no ${offset === undefined ? "" : "such "}record from ${topic} waiting for a retry`
      : `will retry ${counted(records, "record")} from ${topic} ${paused ? "when it is resumed" : "now"}`;
  context.print({ group, topic, records }, `${printable(group)} ${outcome}`);
  if (offset === undefined) await suggestRedrive(context, group, topic);
}

/** Prints a notice if the group has dead letters from the topic. Without `name`, the group has only one topic. */
async function suggestRedrive(
  context: OperatorContext,
  group: string,
  name: string | undefined,
): Promise<void> {
  // Ignore an error here, because it would hide the outcome of the retry.
  const details = await context.ask("DescribeGroup", { group }).catch(() => undefined);
  const { topic, deadRecords = 0 } =
    details?.topics.find((each) => name === undefined || each.topic === name) ?? {};
  if (deadRecords === 0) return;
  notice(
    context,
    `${group} has ${counted(deadRecords, "dead letter")}, which this command does not retry: use proglog group redrive ${shellWord(group)} --topic ${topic}`,
  );
}

async function redrive(
  context: OperatorContext,
  options: LetterOptions,
  group: string,
): Promise<void> {
  const request = { group, topic: options.topic };
  const response =
    options.offset === undefined
      ? await context.ask("RedriveGroup", request)
      : await context.ask("ChangeGroup", { ...request, redrive: options.offset });
  const { topic } = response;
  const records = "records" in response ? response.records : response.redriven;
  const outcome =
    records === 0
      ? noLetters(topic, options)
      : `will handle ${counted(records, "dead letter")} from ${topic} again`;
  context.print({ group, topic, records }, `${printable(group)} ${outcome}`);
}

async function discard(
  context: OperatorContext,
  options: LetterOptions,
  group: string,
): Promise<void> {
  const request = { group, topic: options.topic, discard: options.offset ?? ALL_LETTERS };
  const { topic, discarded: records } = await context.ask("ChangeGroup", request);
  const outcome =
    records === 0
      ? noLetters(topic, options)
      : `has discarded ${counted(records, "dead letter")} from ${topic}`;
  context.print({ group, topic, records }, `${printable(group)} ${outcome}`);
}

function noLetters(topic: string, { offset }: LetterOptions): string {
  const reason =
    " at these offsets: the records were already redriven, discarded or erased, or are not in the dead-letter queue";
  return `has no dead letters from ${topic}${offset === undefined ? "" : reason}`;
}

async function skip(context: OperatorContext, options: GroupOptions, group: string): Promise<void> {
  const { topic, offset = 0, redriven } = options;
  const request = { group, topic, partition: numberOf(options), offset, redriven };
  const { deadTopic } = await context.ask("SkipRecord", request);
  context.print(
    { group, offset, deadTopic },
    `the record at offset ${offset} is now a dead letter in ${deadTopic}`,
  );
}

function numberOf({ partition }: GroupOptions): number | undefined {
  return partition === ALL_PARTITIONS ? undefined : partition;
}

async function deleteGroup(
  context: OperatorContext,
  { topic }: GroupOptions,
  group: string,
): Promise<void> {
  const { json, out, terminal } = context;
  // Ignore an error here. If it affects the deletion too, the deletion reports it.
  const before = await context.ask("DescribeGroup", { group }).catch(() => undefined);
  if (topic === undefined) await context.ask("DeleteGroup", { group });
  else await context.ask("ResetGroup", { group, topic, to: "none" });
  const offsets = before?.partitions
    .filter((each) => each.committed !== null && (topic ?? each.topic) === each.topic)
    .map(({ topic: name, partition, committed }) => ({ topic: name, partition, committed }));
  const read = before?.topics.find((each) => (topic ?? each.topic) === each.topic);
  const kept =
    read?.deadKeptMs === undefined
      ? undefined
      : { dead_topic: read.deadTopic, dead_kept_ms: read.deadKeptMs };
  if (json) out.json({ deleted: group, topic, offsets, ...kept });
  else if (topic === undefined) out.line(`${printable(group)} was deleted`);
  else out.line(`the offsets of ${printable(group)} for ${topic} were deleted`);
  if (json || offsets === undefined) return;
  if (kept !== undefined) {
    const days = counted(Math.floor(kept.dead_kept_ms / 86_400_000), "day");
    out.line(`its dead letters in ${kept.dead_topic} will be kept for ${days} and then deleted`);
  }
  // The description does not say whether the group is a queue's, but queues have such names by default.
  if (read !== undefined && group.endsWith("-workers")) {
    terminal.say(
      "a queue's group keeps its progress and dead jobs, and returns when the queue is opened",
    );
  }
  const positions = offsets.map((each) => `${each.topic}/${each.partition} at ${each.committed}`);
  const count = `${before?.omitted === 0 ? "" : "at least "}${counted(offsets.length, "committed offset")}`;
  terminal.say(`it had ${count}${positions.length === 0 ? "" : `: ${namesInWords(positions)}`}`);
}

/** Prints one JSON object for each group, or a table. */
async function list(context: OperatorContext, _options: GroupOptions, prefix = ""): Promise<void> {
  const { json, out } = context;
  const rows = [GROUP_HEADINGS];
  for (let after: string | undefined; ;) {
    const page = await context.ask("ListGroups", { prefix, after, limit: 0 });
    if (page.problem !== undefined && after === undefined) {
      notice(context, `only Kafka consumer groups are listed: ${page.problem}`);
    }
    if (json) for (const group of page.groups) out.json(group);
    else rows.push(...page.groups.map(rowOf));
    if (!page.more) break;
    after = page.groups.at(-1)?.name;
  }
  if (json) return;
  const condition = prefix === "" ? "" : ` whose names begin with ${printable(prefix)}`;
  out.line(rows.length === 1 ? `there are no consumer groups${condition}` : table(rows));
}

function rowOf(group: GroupSummary): string[] {
  const { name, kind, members, lagRecords, sizeBytes, owner } = group;
  const state = group.paused === true ? "Paused" : group.state;
  return [
    ...[name, state, String(members), String(lagRecords), String(sizeBytes), owner || NONE],
    ...[kind, String(stuckKeysOf(group)), String(group.deadRecords)],
  ];
}
