import { InvalidArgumentError, Option } from "commander";
import type { Command } from "commander";
import { restoreDataDirectory } from "../../agent/index.ts";
import type { RestoreTarget } from "../../archive/index.ts";
import { parseMoment } from "../../base/index.ts";
import {
  addStoreOptions,
  locationOf,
  locationWords,
  pointJson,
  pointText,
  reachStore,
  shellWord,
  withProgress,
} from "../archive/archive-work.ts";
import type { StoreChoice } from "../archive/archive-work.ts";
import { wholeNumber } from "../client-options.ts";
import type { Context, Run } from "../run.ts";
import { typedPath } from "../user-input.ts";

interface RestoreOptions extends StoreChoice {
  readonly dataDir: string;
  readonly to?: number;
  readonly toIndex?: number;
  readonly takeOver?: boolean;
}

const TIMES = "2026-01-31T12:00:00Z (without a zone: UTC)";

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
        `restore up to this time, like ${TIMES} (default: the end)`,
      ).argParser(time),
    )
    .addOption(
      new Option("--to-index <index>", "restore up to this entry")
        .argParser(wholeNumber(1))
        .conflicts("to"),
    )
    .addOption(
      new Option(
        "--take-over",
        "give the continuous archive to the restored cluster; its former cluster can no longer write to it",
      ).conflicts(["to", "toIndex"]),
    )
    .addHelpText(
      "after",
      "\nThe result is a new cluster of one server, which others can join.\n" +
        "proglog archive status shows the times that can be restored.",
    )
    .action(async (source: string, options: RestoreOptions) => {
      await run(options, (context) => restore(context, locationOf(source), options));
    });
}

function time(text: string): number {
  const timeMs = parseMoment(text);
  if (timeMs !== undefined) return timeMs;
  throw new InvalidArgumentError(`Give a time like ${TIMES}.`);
}

function targetOf({ to, toIndex }: RestoreOptions): RestoreTarget {
  if (to !== undefined) return { kind: "time", timeMs: to };
  return toIndex === undefined ? { kind: "end" } : { kind: "index", index: toIndex };
}

async function restore(
  context: Context,
  location: string,
  options: RestoreOptions,
): Promise<undefined> {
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
      signal,
      observer: terminal.observer("warn", json),
      onProgress: ({ doneBytes, totalBytes }) => show(doneBytes / totalBytes, doneBytes),
    }),
  );
  const { clusterId } = restored;
  if (json) {
    out.json({ dataDir, ...pointJson(restored), clusterId, tookOver: takeOver });
    return undefined;
  }
  const archive = takeOver ? ` --archive ${locationWords(location, options)}` : "";
  out.line(
    `restored everything up to ${pointText(restored)}; the id of the new cluster is ${clusterId}`,
  );
  out.line(`start its server: proglog agent --data-dir ${shellWord(dataDir)}${archive}`);
  out.line("then add other servers with empty directories, and restart the clients");
  if (!takeOver) out.line("its backups and its archive need a new location");
  return undefined;
}
