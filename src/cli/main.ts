#!/usr/bin/env node
/**
 * # cli: the command line
 *
 * The program `proglog` runs servers, reads and writes logs, and maintains their files. `program.ts` lists the
 * commands and loads only the requested one. Each file in `commands/` defines the options of a command and does its
 * work inside `run`, which handles errors, output and signals for all commands.
 *
 * Invariants:
 *
 * - Data goes to standard output, everything else to standard error.
 * - Exit codes are those of `exit-codes.ts`.
 * - The first Ctrl-C or SIGTERM shuts the command down gracefully, and a second one exits immediately.
 * - A message that cannot be written does not end the process.
 * - The process ends when its work is done, because commands leave nothing open.
 *
 * The command line has no logic of its own: programs can do the same with the client, the agent and the log.
 */
import { takeProcess } from "./process-host.ts";
import { restartForAllocator } from "./restart.ts";

// An application that imports this file keeps its process.
if ((import.meta as ImportMeta & { readonly main?: boolean }).main === true) restartForAllocator();
const host = takeProcess();
// Load the program only after `takeProcess` has installed the signal handlers. Otherwise, a SIGHUP during loading would
// kill the server, even under `nohup`.
const { main } = await import("./program.ts");
process.exitCode = await main(process.argv.slice(2), host);
