import { Option } from "commander";
import type { Command } from "commander";
import { shellWord } from "#base";
import { restoreDataDirectory } from "#agent";
import { pointText } from "#storage/archive";
import type { RestoreTarget } from "#storage/archive";
import { letHeapGrow } from "#memory";
import {
  addStoreOptions,
  locationOf,
  locationWords,
  pointJson,
  reachStore,
  withProgress,
} from "../archive/archive-work.ts";
import type { StoreChoice } from "../archive/archive-work.ts";
import { lossLines } from "../archive/losses.ts";
import { moment, wholeNumber } from "../client-options.ts";
import { notice } from "../output/notice.ts";
import { sizeInWords } from "../output/words.ts";
import type { Context, Run } from "../run.ts";
import { typedPath } from "../user-input.ts";

interface RestoreOptions extends StoreChoice {
  readonly dataDir: string;
  readonly to?: number;
  readonly toIndex?: number;
  readonly takeOver?: boolean;
  readonly force?: boolean;
  readonly allowLostErasures?: boolean;
  readonly allowLostPacks?: boolean;
}

const REUSED_OFFSETS =
  "new records will reuse the offsets of any records after the restored point. A program that stores offsets " +
  "elsewhere, such as in its database, can silently skip them: correct those offsets before you start it";

export function define(command: Command, run: Run): void {
  addStoreOptions(command)
    .argument(
      "<source>",
      "a backup or a continuous archive: a directory, s3://BUCKET/PREFIX or FILE.tar",
    )
    .requiredOption(
      "--data-dir <directory>",
      "the data directory to create; it must be empty or missing",
    )
    .addOption(
      new Option(
        "--to <time>",
        "restore up to this time, like 2026-01-31T12:00:00Z (without a zone: UTC) (default: the end)",
      ).argParser(moment),
    )
    .addOption(
      new Option("--to-index <index>", "restore up to this entry")
        .argParser(wholeNumber(1))
        .conflicts("to"),
    )
    .addOption(
      new Option(
        "--take-over",
        "transfer the continuous archive to the restored cluster; its original cluster can no longer write to it",
      ).conflicts(["to", "toIndex"]),
    )
    .option(
      "--force",
      "take over even if the archive has the only copy of its cluster's older records",
    )
    .option(
      "--allow-lost-erasures",
      "restore a target before a lost part of the archive; records that this part erased come back",
    )
    .option(
      "--allow-lost-packs",
      "with --take-over: restore past missing, damaged or frozen archive files (packs), and print the offsets of their records",
    )
    .addHelpText(
      "after",
      "\nThe result is a new cluster of one server, which others can join.\n" +
        "proglog archive status shows the times that can be restored.",
    )
    .action((source: string, options: RestoreOptions) =>
      run(options, (context) => restore(context, locationOf(source), options)),
    );
}

function targetOf({ to, toIndex }: RestoreOptions): RestoreTarget {
  if (to !== undefined) return { kind: "time", timeMs: to };
  return toIndex === undefined ? { kind: "end" } : { kind: "index", index: toIndex };
}

async function restore(context: Context, location: string, options: RestoreOptions): Promise<void> {
  if (context.ownsProcess) letHeapGrow();
  const { out, json, signal, terminal } = context;
  const { takeOver = false } = options;
  const dataDir = typedPath(options.dataDir, "--data-dir");
  const whenInterrupted =
    "The restore is incomplete: run the command again before you start a server";
  const restored = await withProgress(context, whenInterrupted, async (show) =>
    restoreDataDirectory({
      store: await reachStore(context, location, options),
      dataDir,
      target: targetOf(options),
      takeOver,
      force: options.force,
      allowLostErasures: options.allowLostErasures,
      allowLostPacks: options.allowLostPacks,
      signal,
      observer: terminal.observer(json),
      onStart: ({ totalBytes, neededBytes, freeBytes, reserveBytes }) => {
        const total = sizeInWords(totalBytes);
        const needed = sizeInWords(neededBytes);
        if (!json) {
          terminal.line(`reading ${total}; the restore needs about ${needed} of disk space`);
        }
        if (freeBytes >= neededBytes + reserveBytes) return;
        notice(
          context,
          `only ${sizeInWords(freeBytes)} are free in ${dataDir}. The restore needs about ${needed}, and its server ` +
            `accepts appends only while another ${sizeInWords(reserveBytes)} are free: free some space`,
        );
      },
      onProgress: ({ doneBytes, totalBytes }) => show(doneBytes / totalBytes, doneBytes),
    }),
  );
  const { clusterId, losses, givenUp, lacksSchemas } = restored;
  notice(context, REUSED_OFFSETS);
  if (json) {
    out.json({
      dataDir,
      ...pointJson(restored),
      clusterId,
      tookOver: takeOver,
      ...losses,
      givenUp,
      lacksSchemas,
    });
    return;
  }
  const archive = takeOver ? ` --archive ${locationWords(location, options)}` : "";
  for (const line of losses === undefined ? [] : lossLines(losses)) out.line(line);
  for (const { fromIndex, toIndex } of givenUp ?? []) {
    out.line(
      `the original cluster gave up the entries ${fromIndex} to ${toIndex}; reads of their records fail with DATA_LOSS`,
    );
  }
  if (lacksSchemas) {
    out.line(
      "schemas that were registered after the target are left out; no other schema gets their ids",
    );
  }
  out.line(
    `restored everything${(losses ?? givenUp) === undefined ? "" : " else"} up to ${pointText(restored)}; the id of the new cluster is ${clusterId}`,
  );
  out.line(`start its server: proglog agent --data-dir ${shellWord(dataDir)}${archive}`);
  if (restored.coldBytes !== undefined) {
    out.line(
      `${sizeInWords(restored.coldBytes)} are only in the archive: add --local-bytes, or the server downloads them`,
    );
  }
  out.line("then add other servers with empty directories, and restart the clients");
  if (!takeOver) out.line("its backups and its archive need a new location");
}
