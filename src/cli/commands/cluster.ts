import type { Command } from "commander";
import type { ClusterClient, ClusterMember, ClusterStatus } from "#clients/node";
import { wholeNumber } from "../client-options.ts";
import { counted, offsetsInWords, rangeInWords } from "../output/words.ts";
import { defineErase } from "./cluster-erase.ts";
import { recover } from "../offline/cluster-recover.ts";
import type { RecoverOptions } from "../offline/cluster-recover.ts";
import { addPartitionOptions, findPartition } from "../one-partition.ts";
import {
  addOperatorCommand,
  clientOf,
  retentionBytesOption,
  retentionMsOption,
  retentionOption,
} from "../operator.ts";
import type { OperatorOptions } from "../operator.ts";
import { table } from "../output/table.ts";
import type { CommonOptions, Context, Run } from "../run.ts";
import { typedPath } from "../user-input.ts";

const HEADINGS = ["name", "replica id", "rpc address", "role", "leads", "index", "silent ms"];

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\n--address can name any server of the cluster: it forwards changes to the leader.\n" +
      "With an access list, these commands need the permission administer. For retention, delete-before and\n" +
      "erase, that for the topic is enough.",
  );
  const addCommand = (
    usage: string,
    description: string,
    work: (
      context: Context,
      client: ClusterClient,
      options: OperatorOptions,
      words: string[],
    ) => Promise<void>,
  ): Command =>
    addOperatorCommand(
      { parent: command, run },
      usage,
      description,
      async (context, options, words) => {
        await using client = clientOf(context, options, options.topic);
        await work(context, client, options, words);
      },
    );

  addCommand(
    "status",
    "show the members, the leader, the size of all topics, and how far each server has replicated them",
    async (context, client) => {
      const status = await client.ask("GetStatus", {}, { signal: context.signal });
      if (context.json) context.out.json(status);
      else showStatus(context, status);
    },
  );
  addCommand(
    "transfer-leader",
    "transfer the leadership to another voter",
    async ({ out, json, signal }, client, { to = "" }) => {
      const { leader } = await client.ask(
        "TransferLeadership",
        { to: to.toLowerCase() },
        { signal },
      );
      if (json) out.json({ leader });
      else out.line(`${leader} leads`);
    },
  ).option("--to <name>", "name of the new leader (default: a voter that has caught up)");
  addCommand(
    "add <name>",
    "add a running server that gossip knows; it becomes a voter when it has caught up",
    async ({ out, json, signal }, client, _options, [name = ""]) => {
      const { member } = await client.ask("AddMember", { name: name.toLowerCase() }, { signal });
      if (json) out.json(member);
      else out.line(`${member.name} is now a ${member.role}`);
    },
  );
  addCommand(
    "remove <name>",
    "remove a server permanently; its process ends with exit code 77",
    async ({ out, json, signal }, client, { force = false }, [name = ""]) => {
      await client.ask("RemoveMember", { name: name.toLowerCase(), force }, { signal });
      if (json) out.json({ removed: name });
      else out.line(`${name} was removed`);
    },
  ).option("--force", "remove it even if no majority of the remaining voters can be reached");
  addCommand(
    "set",
    "change the retention of the topic default on all servers",
    async (
      { out, json, signal },
      client,
      { retentionBytes, retention, retentionMs = retention },
    ) => {
      const kept = await client.ask("SetRetention", { retentionBytes, retentionMs }, { signal });
      if (json) out.json(kept);
      else out.line(retentionLine(kept));
    },
  )
    .addOption(
      retentionOption("delete records of default that are older than this, like 7d, or unlimited"),
    )
    .addOption(
      retentionBytesOption(
        "delete the oldest records of default when it is larger than this, like 10GB, or unlimited",
      ),
    )
    .addOption(retentionMsOption())
    .addHelpText(
      "after",
      "\nFor other topics, use `proglog topic set`. The servers' setting --retention-total-bytes limits all\n" +
        "topics together.",
    );
  const deleteBefore = addCommand(
    "delete-before",
    "delete the records of one partition below an offset, on all servers",
    async (context, client, options, [word = ""]) => {
      const offset = Number(word);
      const { topic, partition, lowest: former } = await findPartition(context, options);
      const { lowest } = await client.ask(
        "DeleteBefore",
        { offset, partition },
        { signal: context.signal },
      );
      const from = former === undefined ? undefined : Math.min(former, offset);
      if (context.json) {
        context.out.json({ topic, partition, from, to: offset, lowest });
        return;
      }
      // Scripts read this line, so the details go to standard error.
      context.out.line(`records below ${word} are deleted; the lowest offset is ${lowest}`);
      context.terminal.say(`${topic}, partition ${partition}: ${deletedInWords(from, offset)}`);
    },
  ).argument("<offset>", "first offset to keep", wholeNumber(0));
  addPartitionOptions(deleteBefore);
  defineErase(command, run);
  defineRecover(command, run);
}

function defineRecover(command: Command, run: Run): void {
  command
    .command("recover <data-directory>")
    .description(
      "make a stopped server the only voter of a new cluster, after a majority is lost for good",
    )
    .addHelpText(
      "after",
      "\nThis command changes the data directory of a stopped server and connects to no server. Run it on\n" +
        "the machine of that server, and only if the cluster has lost its majority for good.",
    )
    .option("--yes", "confirm: acknowledged records that this server does not have are lost")
    .option("--json", "print one JSON object")
    .action(async (directory: string, options: RecoverOptions & CommonOptions) => {
      await run(options, (context) => recover(context, typedPath(directory), options));
    });
}

function showStatus({ out, terminal }: Context, status: ClusterStatus): void {
  const { clusterName, clusterId, leader, term, answeredBy } = status;
  if (status.members.length === 0) {
    out.line(`${answeredBy} does not belong to a cluster yet; --address selects another server`);
    return;
  }
  out.line(`cluster ${clusterName} (${clusterId}), as seen by ${answeredBy}`);
  out.line(leader === "" ? `no leader is known, term ${term}` : `${leader} leads in term ${term}`);
  const { lowest, next, commitIndex, lastIndex } = status;
  out.line(
    `default has ${offsetsInWords(lowest, next)}, committed index ${commitIndex} of ${lastIndex}`,
  );
  out.line(retentionLine(status.retention));
  if (status.storage !== undefined) out.line(storageLine(status.storage));
  if (status.archive !== undefined) out.line(archiveLine(status.archive));
  if (status.damaged) out.line(`${answeredBy} has damaged data, which is being repaired`);
  out.line("");
  out.line(table([HEADINGS, ...status.members.map(row)]));
  for (const { severity, message, advice } of status.warnings ?? []) {
    terminal.warn(`${severity === "critical" ? "critical: " : ""}${message} ${advice}`);
  }
}

function row(member: ClusterMember): string[] {
  const { name, replicaId, rpcAddress, role, isLeader, matchedIndex, silentMs } = member;
  const words = [name, String(replicaId), rpcAddress || "-", role, isLeader ? "yes" : "no"];
  return [...words, String(matchedIndex ?? "-"), String(silentMs ?? "-")];
}

function retentionLine(kept: { retentionBytes: number; retentionMs: number }): string {
  const bytes = kept.retentionBytes === 0 ? "any size" : `${kept.retentionBytes} bytes`;
  const age = kept.retentionMs === 0 ? "any age" : `${kept.retentionMs} ms`;
  return `retention: ${bytes}, ${age} (only of the topic default)`;
}

function storageLine(storage: NonNullable<ClusterStatus["storage"]>): string {
  const { topics, partitions, sizeBytes, retentionTotalBytes } = storage;
  const limit =
    retentionTotalBytes === 0
      ? "no limit"
      : `limited to ${retentionTotalBytes} bytes by retention-total-bytes`;
  return `all topics: ${topics} with ${counted(partitions, "partition")}, ${sizeBytes} bytes, ${limit}`;
}

function archiveLine(archive: NonNullable<ClusterStatus["archive"]>): string {
  const { location, state, archivedIndex, lagMs, problem } = archive;
  const behind = lagMs === null ? "" : `, ${lagMs} ms behind`;
  const why = problem === null ? "" : `: ${problem}`;
  return `archive ${location} has index ${archivedIndex}${behind}, ${state}${why}`;
}

/** `from` is undefined if the former lowest offset is not known. */
function deletedInWords(from: number | undefined, to: number): string {
  if (from === to) return `there was no record below ${to}`;
  return `deleted ${from === undefined ? `the records below ${to}` : rangeInWords(from, to)}`;
}
