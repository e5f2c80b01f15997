import { Option } from "commander";
import type { Command } from "commander";
import { ALL_PARTITIONS, printable } from "../../base/index.ts";
import type { ClusterClient, GroupDetails, GroupSummary, Position } from "../../client/index.ts";
import { partitionsOption, position, POSITIONS, topicOption } from "../client-options.ts";
import type { PartitionsChoice } from "../client-options.ts";
import { addOperatorCommand, clientOf } from "../operator.ts";
import type { OperatorOptions } from "../operator.ts";
import { counted } from "../output/counted.ts";
import { namesInWords } from "../output/names.ts";
import { table } from "../output/table.ts";
import type { Context, Run } from "../run.ts";

const GROUP_HEADINGS = ["group", "state", "members", "lag", "bytes", "owner"];
const MEMBER_HEADINGS = ["member", "client id", "host"];
const PARTITION_HEADINGS = ["topic", "partition", "committed", "end", "lag", "member"];
const RESET_HEADINGS = ["topic", "partition", "old offset", "new offset"];
/** Stands for a value that does not exist. */
const NONE = "-";

type GroupOptions = Omit<OperatorOptions, "to" | keyof PartitionsChoice> &
  PartitionsChoice & { readonly to?: Position };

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

  add("list", "list the consumer groups with their lag", list).argument(
    "[prefix]",
    "only groups whose names begin with this",
  );
  add(
    "describe",
    "show the members of a group, and its offsets in each partition",
    async ({ signal, json, out }, cluster, _options, group) => {
      const details = await cluster.ask("DescribeGroup", { group }, { signal });
      if (json) out.json(details);
      else out.line(described(details));
    },
  )
    .argument("<group>", "name of the group")
    .addHelpText(
      "after",
      "\nThe lag is the number of readable records from the committed offset to the end of the partition.\nIf a member has not committed yet, all records of its partition count.",
    );
  const reset = add(
    "reset",
    "change the committed offsets of a group without members",
    async ({ signal, json, out }, cluster, { topic = "", partition, to = "start" }, group) => {
      const request = {
        group,
        topic,
        partition: partition === ALL_PARTITIONS ? undefined : partition,
        to,
      };
      const { partitions } = await cluster.ask("ResetGroup", request, { signal });
      if (json) {
        out.json({ group, topic, partitions });
        return;
      }
      const rows = partitions.map(({ partition: number, oldOffset, newOffset }) => [
        ...[topic, String(number), shown(oldOffset), String(newOffset)],
      ]);
      out.line(table([RESET_HEADINGS, ...rows]));
    },
  );
  reset
    .argument("<group>", "name of the group")
    .addOption(topicOption("topic whose offsets are changed").makeOptionMandatory())
    .addOption(partitionsOption("partition of the topic, from 0 (default: all)"))
    .addOption(
      new Option("--to <position>", `next record to process: ${POSITIONS}`)
        .argParser(position)
        .makeOptionMandatory(),
    )
    .addHelpText(
      "after",
      "\nStop the consumers of the group first. The next ones continue at the new offsets.\nA time means the timestamp of the records, as for Kafka's clients.",
    );
  add("delete", "delete a group without members, with its committed offsets", deleteGroup)
    .argument("<group>", "name of the group")
    .addOption(
      topicOption("delete only the offsets of this topic, to which no member may subscribe"),
    );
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
  if (json) out.json({ deleted: group, topic, offsets });
  else if (topic === undefined) out.line(`${printable(group)} was deleted`);
  else out.line(`the offsets of ${printable(group)} for ${topic} were deleted`);
  if (json || offsets === undefined) return;
  const places = offsets.map((each) => `${each.topic}/${each.partition} at ${each.committed}`);
  const count = `${before?.omitted === 0 ? "" : "at least "}${counted(offsets.length, "committed offset")}`;
  terminal.say(`it had ${count}${places.length === 0 ? "" : `: ${namesInWords(places)}`}`);
}

/** Prints one JSON object for each group, or a table. */
async function list(
  { signal, json, out }: Context,
  cluster: ClusterClient,
  _options: GroupOptions,
  prefix: string,
): Promise<void> {
  const rows = [GROUP_HEADINGS];
  for await (const group of groupsOf(cluster, prefix, signal)) {
    if (json) out.json(group);
    else rows.push(rowOf(group));
  }
  if (json) return;
  const condition = prefix === "" ? "" : ` that begin with ${printable(prefix)}`;
  out.line(rows.length === 1 ? `there are no consumer groups${condition}` : table(rows));
}

async function* groupsOf(
  cluster: ClusterClient,
  prefix: string,
  signal: AbortSignal,
): AsyncGenerator<GroupSummary> {
  for (let after: string | undefined; ;) {
    const page = await cluster.ask("ListGroups", { prefix, after, limit: 0 }, { signal });
    yield* page.groups;
    if (!page.more) return;
    after = page.groups.at(-1)?.name;
  }
}

function rowOf({ name, state, members, lagRecords, sizeBytes, owner }: GroupSummary): string[] {
  return [name, state, String(members), String(lagRecords), String(sizeBytes), owner || NONE];
}

function described(details: GroupDetails): string {
  const { name, state, lagRecords, members, partitions, omitted } = details;
  const lines = [`${printable(name)}: state ${state}, lag ${counted(lagRecords, "record")}`];
  if (members.length > 0) {
    const rows = members.map(({ id, clientId, clientHost }) => [id, clientId, clientHost]);
    lines.push("", table([MEMBER_HEADINGS, ...rows]));
  }
  if (partitions.length > 0) {
    const rows = partitions.map(({ topic, partition, committed, end, lagRecords: lag, member }) => [
      ...[topic, String(partition), shown(committed), String(end), shown(lag), member ?? NONE],
    ]);
    lines.push("", table([PARTITION_HEADINGS, ...rows]));
  }
  if (omitted > 0) lines.push("", `${counted(omitted, "further row")} left out`);
  return lines.join("\n");
}

function shown(offset: number | null): string {
  return offset === null ? NONE : String(offset);
}
