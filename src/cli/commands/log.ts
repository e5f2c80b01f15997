import { Option } from "commander";
import type { Command } from "commander";
import { DEFAULT_TOPIC } from "../../base/index.ts";
import {
  position,
  POSITIONS,
  serverAddress,
  timeoutOption,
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
import { addTlsOptions } from "../tls-options.ts";

const DIRECTORY = "<data-directory>";

export function define(command: Command, run: Run): void {
  command.addHelpText(
    "after",
    "\nverify, dump and export change no file: they make the repairs of a server start in memory only.\n" +
      "All commands fail if a server has the directory open. On a read-only disk they cannot lock the\n" +
      "directory, so a server could start meanwhile; then they print a warning.",
  );
  command
    .command(`verify ${DIRECTORY}`)
    .description("read the whole log and report damage; the exit code is 1 if there is any")
    .option("--json", "print one JSON object")
    .action(async (directory: string, options: CommonOptions) => {
      await run(options, (context) => verify(context, directory));
    });
  command
    .command(`dump ${DIRECTORY}`)
    .description("print each entry of the log as a JSON line")
    .option("--records", "include the records of each entry")
    .option("--json", "print errors as JSON; the entries are always JSON lines")
    .action(async (directory: string, options: DumpOptions & CommonOptions) => {
      await run(options, (context) => dump(context, directory, options));
    });
  command
    .command(`export ${DIRECTORY}`)
    .description("write the records to standard output")
    .addOption(
      new Option("--from <position>", `first record: ${POSITIONS} (default: start)`).argParser(
        position,
      ),
    )
    .addOption(formatOption())
    .addOption(topicOption("export this topic"))
    .addOption(partitionOption())
    .option("--json", "print errors as JSON")
    .action(async (directory: string, options: ExportOptions & CommonOptions) => {
      await run(options, (context) => exportLog(context, directory, options));
    });
  const load = command.command("import [file]");
  addTlsOptions(load);
  load
    .description("append exported records from a file or from standard input")
    .option(
      "--data-dir <directory>",
      "append to this data directory, of a stopped single server or a new one",
    )
    .option(
      "-a, --address <host:port,…>",
      "append to the log of a running cluster; RPC addresses of its servers",
      serverAddress,
    )
    .addOption(timeoutOption())
    .addOption(formatOption())
    .addOption(
      topicOption("append to this topic, which is created if it is missing; with --data-dir"),
    )
    .addOption(partitionOption())
    .option("--json", "print the number of appended records as a JSON object")
    .action(async (file: string | undefined, options: ImportOptions & CommonOptions) => {
      await run(options, (context) => importLog(context, file, options));
    });
}

function formatOption(): Option {
  const text = "ndjson: one JSON line for each record; batches: record batches as stored";
  return new Option("--format <format>", text).choices(["ndjson", "batches"]).default("ndjson");
}

function topicOption(text: string): Option {
  return new Option("--topic <name>", text).default(DEFAULT_TOPIC);
}

function partitionOption(): Option {
  const option = new Option("--partition <number>", "partition of the topic, from 0");
  return option.default(0).argParser(wholeNumber(0));
}
