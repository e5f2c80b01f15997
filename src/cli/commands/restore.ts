import { Option } from "commander";
import type { Command } from "commander";
import { shellWord } from "#base";
import { checkMigration, restoreDataDirectory } from "#agent";
import type { MigratedGroup } from "#agent";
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
import { table } from "../output/table.ts";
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
  readonly checkMigration?: boolean;
}

const REUSED_OFFSETS =
  "new records will reuse the offsets of any records after the restored point. A program that stores offsets " +
  "elsewhere, such as in its database, may silently skip the new records: correct its stored offsets before you start it";

export function define(command: Command, run: Run): void {
  addStoreOptions(command)
    .argument(
      "<source>",
      "a backup or a continuous archive: a directory, s3://BUCKET/PREFIX or FILE.tar",
    )
    .requiredOption(
      "--data-dir <directory>",
      "the data directory to create; it must be empty or not exist yet",
    )
    .addOption(
      new Option(
        "--to <time>",
        "restore up to this time, like 2026-01-31T12:00:00Z (UTC unless a zone is specified; default: the latest point)",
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
      "take over even if the archive holds the only copy of the original cluster's older records",
    )
    .option(
      "--allow-lost-erasures",
      "restore to a point before a lost part of the archive, even though records erased in that part will reappear",
    )
    .option(
      "--allow-lost-packs",
      "with --take-over: restore past missing, damaged or frozen archive files (packs), and print the offsets of their records",
    )
    .addOption(
      new Option(
        "--check-migration",
        "then convert the jobs of an earlier release in memory, and print each group's counts or why the migration would fail",
      ).conflicts("takeOver"),
    )
    .addHelpText(
      "after",
      "\nThe result is a new single-server cluster that other servers can join.\n" +
        "proglog archive status shows the points in time that you can restore to.",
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
          `only ${sizeInWords(freeBytes)} are free in ${dataDir}. The restore needs about ${needed}, and the restored server ` +
            `will reject appends unless another ${sizeInWords(reserveBytes)} remain free: free up some space`,
        );
      },
      onProgress: ({ doneBytes, totalBytes }) => show(doneBytes / totalBytes, doneBytes),
    }),
  );
  if (options.checkMigration === true) {
    const check = () => checkMigration(dataDir, { signal, observer: terminal.observer(json) });
    printCheck(context, await withProgress(context, "The restore is complete", check));
    return;
  }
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
      `the original cluster marked entries ${fromIndex} to ${toIndex} as permanently lost; reading their records will fail with DATA_LOSS`,
    );
  }
  if (lacksSchemas) {
    out.line(
      "schemas registered after the restore point were not restored; their ids will not be reused",
    );
  }
  out.line(
    `restored everything${(losses ?? givenUp) === undefined ? "" : " else"} up to ${pointText(restored)}; the id of the new cluster is ${clusterId}`,
  );
  out.line(`start its server: proglog agent --data-dir ${shellWord(dataDir)}${archive}`);
  if (restored.coldBytes !== undefined) {
    out.line(
      `${sizeInWords(restored.coldBytes)} of data is stored only in the archive: the server will download it unless you add --local-bytes`,
    );
  }
  out.line("then add other servers with empty directories, and restart the clients");
  if (!takeOver) out.line("use a new location for the new cluster's backups and archive");
}

function printCheck({ out, json }: Context, groups: readonly MigratedGroup[]): void {
  if (json) {
    out.json({ groups });
    return;
  }
  const columns = ["group", "topic", "waiting", "delayed", "active", "retrying", "dead"] as const;
  const rows = groups.map((group) => columns.map((name) => String(group[name])));
  if (rows.length > 0) out.line(table([columns, ...rows]));
  out.line("the jobs can be migrated; the result was not stored");
}
