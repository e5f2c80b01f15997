import { Command, CommanderError } from "commander";
import { printable } from "#base";
import { EXIT } from "./exit-codes.ts";
import { HELP } from "./help.ts";
import type { Host } from "./host.ts";
import { Output } from "./output/output.ts";
import { Terminal } from "./output/terminal.ts";
import { printError, runWork } from "./run.ts";
import type { Run } from "./run.ts";
import { version } from "./version.ts";

/** A file in `commands/`. `define` adds the options and the action to a command. */
interface CommandModule {
  readonly define: (command: Command, run: Run) => void;
}

interface CommandEntry {
  readonly description: string;
  readonly load: () => Promise<CommandModule>;
}

/** All commands. Each is loaded only when it is used, so that `proglog --version` is quick. */
const COMMANDS: Readonly<Record<string, CommandEntry>> = {
  agent: {
    description: "run a server",
    load: () => import("./commands/agent.ts"),
  },
  dev: {
    description: "run a local development server with a temporary log",
    load: () => import("./commands/dev.ts"),
  },
  produce: {
    description: "append records from standard input or from the command line",
    load: () => import("./commands/produce.ts"),
  },
  consume: {
    description: "print records",
    load: () => import("./commands/consume.ts"),
  },
  topic: {
    description: "create, list, describe, change and delete topics",
    load: () => import("./commands/topic.ts"),
  },
  group: {
    description: "show and change consumer groups, their stuck keys and dead-letter queues (DLQs)",
    load: () => import("./commands/group.ts"),
  },
  schema: {
    description: "list, show, register, check, export and import schemas",
    load: () => import("./commands/schema.ts"),
  },
  transaction: {
    description: "list and abort open Kafka transactions",
    load: () => import("./commands/transaction.ts"),
  },
  servers: {
    description: "list the servers of a cluster",
    load: () => import("./commands/servers.ts"),
  },
  cluster: {
    description:
      "show and change the members, the leader and the retention of a cluster; delete and erase records",
    load: () => import("./commands/cluster.ts"),
  },
  backup: {
    description: "copy a whole cluster at one point in time to a directory, a tar file or S3",
    load: () => import("./commands/backup.ts"),
  },
  restore: {
    description: "restore a data directory from a backup or archive, optionally to a point in time",
    load: () => import("./commands/restore.ts"),
  },
  archive: {
    description: "show or check a backup or a continuous archive, or give up lost records",
    load: () => import("./commands/archive.ts"),
  },
  certs: {
    description: "create a certificate authority, and certificates for servers and clients",
    load: () => import("./commands/certs.ts"),
  },
  "kafka-user": {
    description: "generate a user's SASL credentials for --kafka-users-file",
    load: () => import("./commands/kafka-user.ts"),
  },
  log: {
    description: "verify or dump the log of a stopped server; export and import topics",
    load: () => import("./commands/log.ts"),
  },
  mirror: {
    description: "continuously replicate a topic to another cluster",
    load: () => import("./commands/mirror.ts"),
  },
  members: {
    description: "list gossip members, or send them an event",
    load: () => import("./commands/members.ts"),
  },
  smoke: {
    description: "test a cluster: append a few records and read them back from each server",
    load: () => import("./commands/smoke.ts"),
  },
  bench: {
    description: "run a small benchmark against a server",
    load: () => import("./commands/bench.ts"),
  },
  completion: {
    description: "print a shell completion script",
    load: () => import("./commands/completion.ts"),
  },
};

/** Hints that name proglog's equivalents of kcat's options. */
const KCAT_HINTS: ReadonlyMap<string, string> = new Map([
  ["-o", "(consume has --from OFFSET and --last N)"],
  ["-b", "(Did you mean --address? It takes the gRPC port, 8400 by default, not the Kafka port.)"],
]);

/** Advice by unknown option. The book's server takes its settings without a command. */
async function hintsFor([first = ""]: readonly string[]): Promise<ReadonlyMap<string, string>> {
  const [flag = ""] = first.split("=", 1);
  if (!flag.startsWith("--") || flag === "--version" || flag === "--help") return KCAT_HINTS;
  const { isAgentFlag } = await import("./agent-options.ts");
  return new Map(isAgentFlag(flag) ? [[flag, `(To run a server, use proglog agent ${flag})`]] : []);
}

/**
 * Formats commander's message about a wrong command line: a sentence, and sometimes a suggestion on its own line. The
 * sentence quotes arguments. The value of an unknown flag is removed, because it may be a secret whose flag is misspelt.
 */
function usageError(text: string, hints: ReadonlyMap<string, string>): string {
  const suggestion = /\n\(Did you mean [\w ,-]+\?\)\n?$/.exec(text)?.[0].trim();
  const sentence = (suggestion === undefined ? text : text.slice(0, text.lastIndexOf(suggestion)))
    .replace(/\n$/, "")
    .replace(/^error: /, "proglog: ")
    .replace(/^(proglog: unknown option '--[\w-]+)=.*'$/s, "$1'");
  const hint =
    hints.get(/^proglog: unknown option '([\w-]+)'/.exec(sentence)?.[1] ?? "") ?? suggestion;
  return [sentence, ...(hint === undefined ? [] : [hint])]
    .map((line) => `${printable(line)}\n`)
    .join("");
}

async function buildProgram(
  args: readonly string[],
  host: Host,
  help: Output,
  run: Run,
): Promise<Command> {
  const hints = await hintsFor(args);
  const program = new Command("proglog")
    .description("A distributed commit log.")
    .version(version(), "-V, --version", "print the version")
    .exitOverride()
    .configureHelp(HELP)
    .configureOutput({
      writeOut: (text) => help.write(text),
      writeErr: (text) => host.stderr.write(text),
      outputError: (text, write) => write(usageError(text, hints)),
    })
    .showHelpAfterError("(--help lists commands and options)");
  const requested = args.find((arg) => !arg.startsWith("-") && arg !== "help");
  for (const [name, { description, load }] of Object.entries(COMMANDS)) {
    const command = program.command(name).description(description);
    // The completion script needs the options of all commands.
    if (name === requested || requested === "completion") (await load()).define(command, run);
  }
  return program;
}

/** Runs one command line; resolves to the exit code. */
export async function main(args: readonly string[], host: Host): Promise<number> {
  let exitCode: number = EXIT.done;
  const help = new Output(host.stdout, () => undefined);
  const run: Run = async (options, work) => {
    exitCode = await runWork(host, options, work);
  };
  try {
    const program = await buildProgram(args, host, help, run);
    await program.parseAsync([...args], { from: "user" });
    return exitCode;
  } catch (caught) {
    if (!(caught instanceof CommanderError)) return printError(new Terminal(host), caught, false);
    // Commander has already printed the error.
    if (caught.exitCode !== 0) return EXIT.usage;
    // --help and --version end here too. They succeed, even if the reader closes the pipe early.
    await help.flush();
    return help.failure === undefined
      ? EXIT.done
      : printError(new Terminal(host), help.failure, false);
  }
}
