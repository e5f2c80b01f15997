import { statSync } from "node:fs";
import { parseAddress, recoverDataLog } from "#agent";
import { invalid, misconfigured, ProglogError, shellWord } from "#base";
import { offsetsInWords } from "../output/words.ts";
import type { Context } from "../run.ts";
import { findTopicGaps, gapInWords, openOffline } from "./data-directory.ts";
import type { TopicGap } from "./data-directory.ts";

export interface RecoverOptions {
  readonly yes?: boolean;
}

const WARNING = [
  "The server that owns this directory will keep its records and become the only voter of a new cluster.",
  "Acknowledged records that exist only on other servers will be lost. This cannot be undone.",
  "New records will reuse the lost offsets, so correct any offsets that your programs store elsewhere.",
  "First stop all other servers. If several of them still have their data, recover the one with the",
  "highest last term or, if tied, the highest last index: proglog log verify shows both. Afterwards",
  "empty the data directories of the others, and start them again with --start-join-addrs.",
  "With local-bytes, keep their data until proglog archive verify passes: they may hold the last copy",
  "of a lost archive file (pack).",
  "A continuous archive may be ahead of this server. If proglog archive status LOCATION shows entries",
  "beyond this log's last index, do not recover: run proglog restore LOCATION --data-dir",
  "NEW-DIRECTORY --take-over --force, and keep this directory.",
];

/**
 * Tells the operator to run `archive take-over`, which checks whether this log is behind the archive. `recover` cannot
 * check that itself, because it does not have the archive's settings.
 */
function archiveSteps(directory: string): string[] {
  return [
    "If the cluster has a continuous archive, run this before you start the server:",
    `proglog archive take-over LOCATION --data-dir ${shellWord(directory)} --force`,
    "If this log is behind the archive, that command has no effect, and you can still restore the archive.",
  ];
}

/** `proglog cluster recover`, for a data directory that no server has open. */
export async function recover(
  context: Context,
  directory: string,
  { yes = false }: RecoverOptions,
): Promise<void> {
  const { print, json, terminal } = context;
  terminal.warn(...WARNING);
  if (!isDirectory(directory) && parseAddress(directory) !== undefined) {
    const text = `${directory} is an address: run recover on the stopped server's machine, and specify its data directory`;
    throw invalid(text);
  }
  if (!yes) {
    throw misconfigured("nothing was changed: to confirm, add --yes");
  }
  const observer = terminal.observer(json);
  const recovered = await recoverDataLog(directory, observer).catch((error: unknown) => {
    throw explained(directory, error);
  });
  const { name, before, lowest, next, damagedRecords, clusterId } = recovered;
  const others = before.filter((each) => each !== name);
  const damage =
    damagedRecords === 0
      ? ""
      : `, of which ${damagedRecords} are damaged: reading them fails with DATA_LOSS`;
  const topicGaps = await searchGaps(context, directory);
  print(
    { ...recovered, topicGaps },
    `${name} is now the only voter; removed: ${others.join(", ") || "none"}`,
    `the default topic has ${offsetsInWords(lowest, next)}${damage}; proglog log verify shows the other topics`,
    ...(topicGaps ?? []).map(gapInWords),
    `the id of the new cluster is ${clusterId}`,
  );
  terminal.warn(...archiveSteps(directory));
}

/**
 * Scans the recovered log for missing records. Returns undefined if the scan fails or is interrupted. That does not
 * fail the command, because the recovery is already durable.
 */
async function searchGaps(context: Context, directory: string): Promise<TopicGap[] | undefined> {
  const { terminal, signal } = context;
  terminal.warn(
    "The recovery is complete. Reading the log to list missing records; Ctrl-C skips this.",
  );
  try {
    await using data = await openOffline(context, directory, "read");
    return await findTopicGaps(data.log, signal);
  } catch (error) {
    if (signal.aborted) return undefined;
    if (!(error instanceof ProglogError)) throw error;
    terminal.warn(`The missing records cannot be listed: ${error.message}`);
    return undefined;
  }
}

function isDirectory(path: string): boolean {
  return statSync(path, { throwIfNoEntry: false })?.isDirectory() ?? false;
}

/** If the data directory is locked by a running server, extends the error with the advice to stop that server. */
function explained(directory: string, error: unknown): unknown {
  const { code, message, details } = ProglogError.from(error);
  if (code !== "LOCKED") return error;
  const text = `${message}: stop it first`;
  return new ProglogError(code, text, { cause: error, details: { ...details, directory } });
}
