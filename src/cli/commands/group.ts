import { Option } from "commander";
import type { Command } from "commander";
import { CONSUMER_ORDERS } from "#protocols/api";
import { ALL_PARTITIONS, printable, ProglogError, UINT32_MAX } from "#base";
import type { ConsumerOrder } from "#base";
import type { ClusterClient, GroupSummary, Position } from "#clients/node";
import {
  partitionsOption,
  position,
  POSITIONS,
  topicOption,
  wholeNumber,
} from "../client-options.ts";
import type { PartitionsChoice } from "../client-options.ts";
import { heldInGroup, printWithHeld } from "../open-transactions.ts";
import { addOperatorCommand, clientOf } from "../operator.ts";
import type { OperatorOptions } from "../operator.ts";
import { groupText, NONE, shown } from "../output/group-text.ts";
import { notice } from "../output/notice.ts";
import { table } from "../output/table.ts";
import { counted, namesInWords } from "../output/words.ts";
import type { Context, Run } from "../run.ts";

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
const ONLY_TOPIC = "topic of the group (default: its only one)";

type GroupOptions = Omit<OperatorOptions, "to" | keyof PartitionsChoice> &
  PartitionsChoice & {
    readonly to?: Position;
    readonly order?: ConsumerOrder;
    readonly offset?: number;
    readonly redriven?: boolean;
  };

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\n--address can name any server of the cluster: it asks the leader.\n" +
      "With an access list, these commands need the permission consume for each topic of the group, or\n" +
      "administer for default. For list and describe, monitor is enough.",
  );
  const add = (
    usage: string,
    description: string,
    work: (
      context: Context,
      cluster: ClusterClient,
      options: GroupOptions,
      name: string,
    ) => Promise<void>,
  ): Command =>
    addOperatorCommand(
      { parent: command, run },
      usage,
      description,
      async (context, options, [name = ""]) => {
        await using cluster = clientOf(context, options);
        await work(context, cluster, options as GroupOptions, name);
      },
    );

  add("list", "list the groups of consumers and of Kafka clients, with their lag", list).argument(
    "[prefix]",
    "only groups whose names begin with this",
  );
  add(
    "describe",
    "show the members, offsets, stuck keys and dead letters of a group",
    async (context, cluster, options, group) => {
      const details = await cluster.ask("DescribeGroup", { group }, { signal: context.signal });
      const held = await heldInGroup(context, options, details);
      printWithHeld(context, { json: details, text: groupText(details, options.address) }, held);
    },
  )
    .argument("<group>", "name of the group")
    .addHelpText(
      "after",
      "\nThe lag is the number of readable records from the committed offset to the end of the partition.\nIf a member has not committed yet, all records of its partition count.\nA key is stuck while its oldest unfinished record waits for another attempt.\nWith the order partition, a whole partition counts as one key.",
    );
  add("reset", "change the committed offsets or the order of a group without members", reset)
    .argument("<group>", "name of the group")
    .addOption(
      topicOption("topic whose offsets are changed (default for consumers: their only one)"),
    )
    .addOption(partitionsOption("partition of the topic, from 0 (default: all)"))
    .addOption(
      new Option("--to <position>", `next record to process: ${POSITIONS}`).argParser(position),
    )
    .addOption(
      new Option("--order <order>", "for consumers: which records wait for each other").choices(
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
      "\nStop the consumers of the group first. The next ones continue at the new offsets.\nA time means the timestamp of the records, as for Kafka's clients.\nWith --order alone, each partition continues at its lowest unfinished offset.",
    );
  add("delete", "delete a group without members, with its committed offsets", deleteGroup)
    .argument("<group>", "name of the group")
    .addOption(
      topicOption("delete only the offsets of this topic, to which no member may subscribe"),
    );
  add("redrive", "let a group of consumers handle its dead letters again", redrive)
    .argument("<group>", "name of the group")
    .addOption(topicOption(ONLY_TOPIC))
    .addHelpText(
      "after",
      "\nThe workers can keep running. They get each dead letter after the newer records of its key.",
    );
  add(
    "skip",
    "make the first record of a stuck key a dead letter now, so that later ones continue",
    skip,
  )
    .argument("<group>", "name of the group")
    .addOption(topicOption(ONLY_TOPIC))
    .option(
      "-p, --partition <number>",
      "partition of the record (default: the only one)",
      wholeNumber(0, UINT32_MAX),
    )
    .requiredOption("--offset <offset>", "offset of the record", wholeNumber(0))
    .option("--redriven", "the record is a dead letter that was redriven")
    .addHelpText(
      "after",
      "\nproglog group describe shows the partition and the offset of these records.",
    );
}

/** Repeats a reset as long as its search by time is unfinished and gets further. */
async function whileSearching<T>({ terminal }: Context, ask: () => Promise<T>): Promise<T> {
  for (let last: string | undefined; ;) {
    try {
      return await ask();
    } catch (error) {
      const reached = error instanceof ProglogError ? error.details["reached"] : undefined;
      if (reached === undefined || reached === last) throw error;
      terminal.say(`the search by time has reached ${reached}`);
      last = reached;
    }
  }
}

async function reset(
  context: Context,
  cluster: ClusterClient,
  options: GroupOptions,
  group: string,
): Promise<void> {
  const { signal, json, out } = context;
  const { to, order } = options;
  const request = { group, topic: options.topic, partition: numberOf(options), to, order };
  const answer = await whileSearching(context, () =>
    cluster.ask("ResetGroup", request, { signal }),
  );
  const { partitions } = answer;
  const topic = options.topic ?? answer.topic;
  if (json) {
    out.json({ group, topic, partitions, order });
    return;
  }
  const rows = partitions.map(({ partition, oldOffset, newOffset }) => [
    ...[topic, String(partition), shown(oldOffset), String(newOffset)],
  ]);
  out.line(table([RESET_HEADINGS, ...rows]));
  if (order !== undefined) out.line(`\nthe order is now ${order}`);
}

async function redrive(
  { signal, json, out }: Context,
  cluster: ClusterClient,
  options: GroupOptions,
  group: string,
): Promise<void> {
  const request = { group, topic: options.topic };
  const { topic, records } = await cluster.ask("RedriveGroup", request, { signal });
  if (json) out.json({ group, topic, records });
  else if (records === 0) out.line(`${printable(group)} has no dead letters of ${topic}`);
  else
    out.line(
      `${printable(group)} will handle ${counted(records, "dead letter")} of ${topic} again`,
    );
}

async function skip(
  { signal, json, out }: Context,
  cluster: ClusterClient,
  options: GroupOptions,
  group: string,
): Promise<void> {
  const { topic, offset = 0, redriven } = options;
  const request = { group, topic, partition: numberOf(options), offset, redriven };
  const { deadTopic } = await cluster.ask("SkipRecord", request, { signal });
  if (json) out.json({ group, offset, deadTopic });
  else out.line(`the record at offset ${offset} is now a dead letter in ${deadTopic}`);
}

function numberOf({ partition }: GroupOptions): number | undefined {
  return partition === ALL_PARTITIONS ? undefined : partition;
}

async function deleteGroup(
  { signal, json, out, terminal }: Context,
  cluster: ClusterClient,
  { topic }: GroupOptions,
  group: string,
): Promise<void> {
  // The deletion reports the error, if it has one too.
  const before = await cluster.ask("DescribeGroup", { group }, { signal }).catch(() => undefined);
  if (topic === undefined) await cluster.ask("DeleteGroup", { group }, { signal });
  // A server of 0.2.0 would ignore a topic in DeleteGroup, and delete all offsets.
  else await cluster.ask("ResetGroup", { group, topic, to: "none" }, { signal });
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
    out.line(`its dead letters in ${kept.dead_topic} are kept for ${days}, and then deleted`);
  }
  const places = offsets.map((each) => `${each.topic}/${each.partition} at ${each.committed}`);
  const count = `${before?.omitted === 0 ? "" : "at least "}${counted(offsets.length, "committed offset")}`;
  terminal.say(`it had ${count}${places.length === 0 ? "" : `: ${namesInWords(places)}`}`);
}

/** Prints one JSON object for each group, or a table. */
async function list(
  context: Context,
  cluster: ClusterClient,
  _options: GroupOptions,
  prefix: string,
): Promise<void> {
  const { json, out } = context;
  const rows = [GROUP_HEADINGS];
  for await (const group of groupsOf(context, cluster, prefix)) {
    if (json) out.json(group);
    else rows.push(rowOf(group));
  }
  if (json) return;
  const condition = prefix === "" ? "" : ` that begin with ${printable(prefix)}`;
  out.line(rows.length === 1 ? `there are no consumer groups${condition}` : table(rows));
}

async function* groupsOf(
  context: Context,
  cluster: ClusterClient,
  prefix: string,
): AsyncGenerator<GroupSummary> {
  const { signal } = context;
  for (let after: string | undefined; ;) {
    const page = await cluster.ask("ListGroups", { prefix, after, limit: 0 }, { signal });
    if (page.problem !== undefined && after === undefined) {
      notice(context, `only the groups of Kafka's clients are listed: ${page.problem}`);
    }
    yield* page.groups;
    if (!page.more) return;
    after = page.groups.at(-1)?.name;
  }
}

function rowOf(group: GroupSummary): string[] {
  const { name, kind, state, members, lagRecords, sizeBytes, owner } = group;
  return [
    ...[name, state, String(members), String(lagRecords), String(sizeBytes), owner || NONE],
    ...[kind, String(group.waitingLanes), String(group.deadRecords)],
  ];
}
