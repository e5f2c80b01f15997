import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import {
  invalid,
  isSameQuotaEntity,
  printable,
  QUOTA_RATES,
  quotaEntityOf,
  quotaEntityText,
} from "#base";
import type { ClientQuota, QuotaEntity } from "#base";
import { byteSize } from "../client-options.ts";
import type { ClientOptions } from "../client-options.ts";
import { subcommandsOf } from "../operator.ts";
import type { OperatorContext } from "../operator.ts";
import { NONE } from "../output/group-text.ts";
import { nameCell } from "../output/name-cell.ts";
import { table } from "../output/table.ts";
import { rateInWords } from "../output/words.ts";
import type { Run } from "../run.ts";

const HEADINGS = ["user", "client id", "producer byte rate", "consumer byte rate"];

interface QuotaOptions extends ClientOptions, QuotaEntity {
  /** A rate for `set`, and a flag for `delete`. */
  readonly producerByteRate?: number | true;
  readonly consumerByteRate?: number | true;
}

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\nEach server slows a client to the rates of the most specific quota that matches it.\n" +
      "With an ACL, set and delete require administer on the default topic.",
  );
  const add = subcommandsOf<QuotaOptions>(command, run);
  add("list", "list the quotas", list);
  withEntity(add("set", "set one or both rates of a quota", set))
    .option("--producer-byte-rate <size>", "bytes per second for appends, such as 10MiB", rate)
    .option("--consumer-byte-rate <size>", "bytes per second for reads", rate)
    .addHelpText(
      "after",
      "\nNames must match exactly: there are no wildcards. Clients that have not authenticated are the user\n" +
        "anonymous. For example:\n" +
        "  $ proglog quota set --client-id importer --producer-byte-rate 10MiB",
    );
  withEntity(add("delete", "delete a quota", remove))
    .option("--producer-byte-rate", "delete only the rate for appends")
    .option("--consumer-byte-rate", "delete only the rate for reads");
}

function withEntity(command: Command): Command {
  return command
    .option("--user <name>", "the authenticated user (principal) that the quota limits", name)
    .addOption(new Option("--default-user", "limit each user separately").conflicts("user"))
    .option("--client-id <id>", "the client id that the quota limits", name)
    .addOption(
      new Option("--default-client-id", "limit each client id separately").conflicts("clientId"),
    );
}

/** An empty name, as from an unset variable, would silently select a broader quota. */
function name(text: string): string {
  if (text === "") throw new InvalidArgumentError("It must not be empty.");
  return text;
}

function rate(text: string): number {
  const size = text.replace(/\/s$/, "");
  // Sizes ignore case, but in a rate, 10Mb means megabits: the quota would be eight times too high.
  if (/[KMGT]i?b$/.test(size)) {
    throw new InvalidArgumentError(
      "It looks like bits. Quotas count bytes: use a value such as 50KB or 8MiB.",
    );
  }
  const bytes = byteSize(size);
  if (bytes > 0) return bytes;
  throw new InvalidArgumentError(
    "It must be positive. To remove a rate, use proglog quota delete.",
  );
}

/** Prints one JSON object for each quota, or a table. */
async function list({ ask, json, out }: OperatorContext): Promise<void> {
  const { quotas } = await ask("ListQuotas", {});
  if (json) for (const quota of quotas) out.json(quota);
  else if (quotas.length === 0) out.line("there are no quotas that you may see");
  else out.line(table([HEADINGS, ...quotas.map(rowOf)]));
}

function rowOf(quota: ClientQuota): string[] {
  const shown = (text: string | undefined, isDefault: boolean | undefined): string =>
    isDefault ? "(default)" : nameCell(text);
  return [
    shown(quota.user, quota.defaultUser),
    shown(quota.clientId, quota.defaultClientId),
    ...QUOTA_RATES.map(([field]) => (quota[field] ? rateInWords(quota[field]) : NONE)),
  ];
}

async function set(context: OperatorContext, options: QuotaOptions): Promise<void> {
  const entity = entityOf(options);
  const rates = QUOTA_RATES.filter(([field]) => options[field] !== undefined);
  if (rates.length === 0) {
    throw invalid("specify --producer-byte-rate, --consumer-byte-rate or both");
  }
  const quota = {
    ...entity,
    ...Object.fromEntries(rates.map(([field]) => [field, options[field]])),
  };
  await context.ask("SetQuotas", { quotas: [quota] });
  const texts = rates.map(([field, key]) => `${key} ${rateInWords(Number(options[field]))}`);
  context.print(quota, printable(`${quotaEntityText(entity)} now has ${texts.join(" and ")}`));
}

async function remove(context: OperatorContext, options: QuotaOptions): Promise<void> {
  const entity = entityOf(options);
  const chosen = QUOTA_RATES.filter(([field]) => options[field] !== undefined);
  const rates = chosen.length > 0 ? chosen : QUOTA_RATES;
  const { quotas } = await context.ask("ListQuotas", {});
  const change = { ...entity, ...Object.fromEntries(rates.map(([field]) => [field, 0])) };
  // Send the change even if the list lacks the quota, so that a caller who may not see it gets the permission error.
  await context.ask("SetQuotas", { quotas: [change] });
  const before = quotas.find((quota) => isSameQuotaEntity(quota, entity));
  const keys = rates.filter(([field]) => before?.[field] !== undefined).map(([, key]) => key);
  const owner = printable(quotaEntityText(entity));
  if (keys.length === 0) {
    throw invalid(`there is no such quota for ${owner}: proglog quota list shows the quotas`);
  }
  context.print({ ...entity, deleted: keys }, `deleted ${keys.join(" and ")} of ${owner}`);
}

function entityOf(options: QuotaOptions): QuotaEntity {
  const entity = quotaEntityOf(options);
  if (Object.keys(entity).length === 0) {
    throw invalid(
      "specify --user or --default-user, --client-id or --default-client-id, or one of each",
    );
  }
  return entity;
}
