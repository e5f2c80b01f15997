import { Option } from "commander";
import type { Command } from "commander";
import {
  addressOption,
  addTlsOptions,
  formatOption,
  partitionsOption,
  position,
  POSITIONS,
  timeoutOption,
  topicOption,
  wholeNumber,
} from "../client-options.ts";
import { dump } from "../offline/log-dump.ts";
import type { DumpOptions } from "../offline/log-dump.ts";
import { exportLog } from "../offline/log-export.ts";
import type { ExportOptions } from "../offline/log-export.ts";
import { importLog } from "../offline/log-import.ts";
import type { ImportOptions } from "../offline/log-import.ts";
import { verify } from "../offline/log-verify.ts";
import type { CommonOptions, Run } from "../run.ts";

const DIRECTORY = "<data-directory>";

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\nverify, dump and export do not modify any files: they run startup recovery in memory only.\n" +
      "You cannot use a running server's directory. Export or import with --address instead:\n" +
      "  proglog log export -t orders --address 127.0.0.1:8400 > orders.json\n" +
      "On a read-only disk, these commands print a warning because they cannot lock the directory\n" +
      "to prevent a server from starting.",
  );
  command
    .command(`verify ${DIRECTORY}`)
    .description(
      "read all topics, count their records and report damage; exit with code 1 if any is found",
    )
    .option("--json", "print one JSON object")
    .action((directory: string, options: CommonOptions) =>
      run(options, (context) => verify(context, directory)),
    );
  command
    .command(`dump ${DIRECTORY}`)
    .description("print each entry of the log, for all topics, as a JSON line")
    .option("--records", "include the records of each entry")
    .option("--json", "print errors as JSON; the entries are always JSON lines")
    .action((directory: string, options: DumpOptions & CommonOptions) =>
      run(options, (context) => dump(context, directory, options)),
    );
  defineExport(command.command("export [data-directory]"), run);
  defineImport(command.command("import [file]"), run);
}

function defineExport(command: Command, run: Run): void {
  addTlsOptions(command);
  command
    .description("write a partition, a topic or all topics to standard output")
    .addOption(topicOption("export this topic (default: default)"))
    .addOption(
      partitionsOption(
        "partition to export, or all to include the settings even for a single-partition topic (default: the whole topic)",
      ),
    )
    .addOption(
      new Option("--all-topics", "export all topics with their partitions and settings").conflicts([
        "topic",
        "partition",
      ]),
    )
    .addOption(
      new Option(
        "--from <position>",
        `where to start in each partition: ${POSITIONS} (default: start)`,
      ).argParser(position),
    )
    .addOption(exportFormatOption())
    .addOption(
      addressOption("RPC addresses of a running cluster to export from, instead of a directory"),
    )
    .addOption(timeoutOption())
    .option("--json", "print errors as JSON")
    .action(async (directory: string | undefined, options: ExportOptions) => {
      if (directory === undefined && options.address === undefined) {
        command.error(
          "error: missing required argument 'data-directory', or --address HOST:PORT of a running server",
        );
      }
      await run(options, (context) => exportLog(context, directory, options));
    });
}

function defineImport(command: Command, run: Run): void {
  addTlsOptions(command);
  command
    .description("append exported records from a file or from standard input")
    .option(
      "--data-dir <directory>",
      "data directory to import into; must be new or belong to a stopped standalone server",
    )
    .addOption(addressOption("RPC addresses of a running cluster to import into"))
    .addOption(
      topicOption(
        "target topic, created if missing; for an --all-topics export, import only this topic (default: the exported topics, or the default topic)",
      ),
    )
    .addOption(
      partitionsOption(
        "target partition for a single-partition export, or all to accept only whole topics (default: the exported partitions, or the only one)",
      ),
    )
    .option(
      "--skip <records>",
      "skip this many records, to resume an earlier import",
      wholeNumber(0),
    )
    .addOption(exportFormatOption())
    .addOption(timeoutOption())
    .option("--json", "print the number of appended records as a JSON object")
    .action((file: string | undefined, options: ImportOptions) =>
      run(options, (context) => importLog(context, file, options)),
    );
}

function exportFormatOption(): Option {
  const text = "json: one line for each record; batches: record batches as stored";
  return formatOption(text, ["json", "batches"]).default("json");
}
