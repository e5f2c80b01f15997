import type { Command } from "commander";
import { printable, ProglogError } from "#base";
import type { ListedTransaction } from "#base";
import { topicOption, wholeNumber } from "../client-options.ts";
import type { ClientOptions, TopicChoice } from "../client-options.ts";
import { subcommandsOf } from "../operator.ts";
import type { OperatorContext } from "../operator.ts";
import { duration, NONE } from "../output/group-text.ts";
import { notice } from "../output/notice.ts";
import { table } from "../output/table.ts";
import type { Run } from "../run.ts";

const HEADINGS = ["transactional id", "age", "timeout", "owner", "first index", "readers stop at"];
/** The number of partitions listed in one table row. */
const PARTITIONS_SHOWN = 3;

interface TransactionOptions extends ClientOptions, TopicChoice {
  readonly firstIndex?: number;
}

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\nReaders of a partition stop at the first record of an open transaction, until the transaction ends.\n" +
      "With an ACL, list requires the monitor permission, and abort requires administer on the default topic.",
  );
  const add = subcommandsOf<TransactionOptions>(command, run);
  add("list", "list open transactions, oldest first", list).addOption(
    topicOption("list only transactions with records in this topic"),
  );
  add("abort", "abort an open transaction, and fence its producer", abort)
    .argument("<id>", "transactional id")
    .option(
      "--first-index <index>",
      "abort only if the transaction starts at this log index (see transaction list)",
      wholeNumber(1),
    );
}

/** Prints one JSON object for each transaction, or a table. */
async function list(context: OperatorContext, options: TransactionOptions): Promise<void> {
  const { json, out } = context;
  const request = { inTopic: options.topic ?? "", limit: 0 };
  const { transactions, total } = await context.ask("ListTransactions", request);
  const where = options.topic === undefined ? "" : ` with records in ${printable(options.topic)}`;
  if (json) for (const transaction of transactions) out.json(transaction);
  else if (total === 0) out.line(`there are no open transactions${where}`);
  else out.line(table([HEADINGS, ...transactions.map(rowOf)]));
  if (total > transactions.length) {
    notice(context, `showing the oldest ${transactions.length} of ${total} open transactions`);
  }
}

function rowOf(transaction: ListedTransaction): string[] {
  const { transactionalId, ageMs, timeoutMs, owner, firstIndex, partitionCount } = transaction;
  const positions = transaction.partitions
    .slice(0, PARTITIONS_SHOWN)
    .map(({ topic, partition, firstOffset }) => `${topic}/${partition} at ${firstOffset}`);
  const more =
    partitionCount > positions.length ? ` and ${partitionCount - positions.length} more` : "";
  return [
    ...[transactionalId, duration(ageMs), duration(timeoutMs), owner || NONE],
    ...[String(firstIndex), positions.join(", ") + more || NONE],
  ];
}

async function abort(
  context: OperatorContext,
  { firstIndex }: TransactionOptions,
  transactionalId: string,
): Promise<void> {
  const { aborted } = await context.ask("AbortTransaction", { transactionalId, firstIndex });
  const name = printable(transactionalId);
  if (!aborted) {
    const which = firstIndex === undefined ? "" : ` with first index ${firstIndex}`;
    const text = `${name} has no open transaction${which}: proglog transaction list shows the open ones`;
    throw new ProglogError("INVALID_ARGUMENT", text);
  }
  context.print({ aborted: transactionalId }, `aborted the open transaction for ${name}`);
}
