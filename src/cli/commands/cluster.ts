import type { Command } from "commander";
import { DEFAULT_TOPIC } from "../../base/index.ts";
import type { ClusterClient, ClusterMember, ClusterStatus } from "../../client/index.ts";
import { addTopicOptions, partitionAlone, wholeNumber } from "../client-options.ts";
import { recover } from "../offline/cluster-recover.ts";
import type { RecoverOptions } from "../offline/cluster-recover.ts";
import { addOperatorCommand, clientOf, setting } from "../operator.ts";
import type { OperatorOptions } from "../operator.ts";
import { offsetsInWords } from "../output/offsets.ts";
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
        context.signal.addEventListener("abort", () => client.close());
        await work(context, client, options, words);
      },
    );

  addCommand(
    "status",
    "show the members, the leader, and how far each server has replicated the log",
    async (context, client) => {
      const status = await client.ask("GetStatus", {});
      if (context.json) context.out.json(status);
      else showStatus(context, status);
    },
  );
  addCommand(
    "transfer-leader",
    "transfer the leadership to another voter",
    async ({ out, json }, client, { to = "" }) => {
      const { leader } = await client.ask("TransferLeadership", { to: to.toLowerCase() });
      if (json) out.json({ leader });
      else out.line(`${leader} leads`);
    },
  ).option("--to <name>", "name of the new leader (default: a voter that has caught up)");
  addCommand(
    "add <name>",
    "add a running server that gossip knows; it becomes a voter when it has caught up",
    async ({ out, json }, client, _options, [name = ""]) => {
      const { member } = await client.ask("AddMember", { name: name.toLowerCase() });
      if (json) out.json(member);
      else out.line(`${member.name} is now a ${member.role}`);
    },
  );
  addCommand(
    "remove <name>",
    "remove a server permanently; its process ends with exit code 77",
    async ({ out, json }, client, { force = false }, [name = ""]) => {
      await client.ask("RemoveMember", { name: name.toLowerCase(), force });
      if (json) out.json({ removed: name });
      else out.line(`${name} was removed`);
    },
  ).option("--force", "remove it even if no majority of the remaining voters can be reached");
  addCommand(
    "set",
    "change the retention of the log on all servers",
    async ({ out, json }, client, { retentionBytes, retentionMs }) => {
      const kept = await client.ask("SetRetention", { retentionBytes, retentionMs });
      if (json) out.json(kept);
      else out.line(retentionLine(kept));
    },
  )
    .option(
      "--retention-bytes <size>",
      "delete the oldest segments when the log is larger than this, like 10GB; 0: no limit",
      setting("retentionBytes"),
    )
    .option(
      "--retention-ms <duration>",
      "delete segments that are older than this, like 7d; 0: no limit",
      setting("retentionMs"),
    );
  const deleteBefore = addCommand(
    "delete-before",
    "delete all records below an offset on all servers",
    async ({ out, json }, client, { topic, partition }, [offset = ""]) => {
      if (topic === undefined && partition !== undefined) throw partitionAlone();
      const { lowest } = await client.ask("DeleteBefore", { offset: Number(offset), partition });
      if (json) out.json({ lowest });
      else out.line(`records below ${offset} are deleted; the lowest offset is ${lowest}`);
    },
  ).argument("<offset>", "first offset to keep", wholeNumber(0));
  addTopicOptions(deleteBefore);
  const erase = addCommand(
    "erase",
    "erase the content of one record, or of all records up to <end>, on all servers",
    async ({ out, json }, client, { topic, partition }, [first = "", end]) => {
      if (topic === undefined && partition !== undefined) throw partitionAlone();
      const from = Number(first);
      const to = end === undefined ? from + 1 : Number(end);
      await client.ask("EraseRecords", { from, to, partition });
      const of = { topic: topic ?? DEFAULT_TOPIC, partition: partition ?? 0 };
      const what = to - from === 1 ? `offset ${from}` : `offsets ${from} to ${to - 1}`;
      if (json) out.json({ ...of, from, to });
      else out.line(`${of.topic}, partition ${of.partition}: the content of ${what} is erased`);
    },
  )
    .argument("<offset>", "offset of the record", wholeNumber(0))
    .argument("[end]", "first offset after the records to erase", wholeNumber(1))
    .addHelpText(
      "after",
      "\nThe records keep their offsets and times. Their content cannot be read any more, and leaves the\n" +
        "disks of the servers later, usually within ten minutes. `proglog topic list` and the metric\n" +
        "proglog_log_pending_erasures show what is left. Mirrors, exports and backups keep the content.",
    );
  addTopicOptions(erase);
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

function showStatus({ out }: Context, status: ClusterStatus): void {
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
  if (status.damaged) out.line(`${answeredBy} has damaged data, which is being repaired`);
  out.line("");
  out.line(table([HEADINGS, ...status.members.map(row)]));
}

function row(member: ClusterMember): string[] {
  const { name, replicaId, rpcAddress, role, isLeader, matchedIndex, silentMs } = member;
  const words = [name, String(replicaId), rpcAddress || "-", role, isLeader ? "yes" : "no"];
  return [...words, String(matchedIndex ?? "-"), String(silentMs ?? "-")];
}

function retentionLine(kept: { retentionBytes: number; retentionMs: number }): string {
  const bytes = kept.retentionBytes === 0 ? "any size" : `${kept.retentionBytes} bytes`;
  const age = kept.retentionMs === 0 ? "any age" : `${kept.retentionMs} ms`;
  return `retention: ${bytes}, ${age}`;
}
