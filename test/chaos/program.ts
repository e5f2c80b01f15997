import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readFileSync } from "node:fs";
import { cleanEnvironment } from "../support/program.ts";
import { commandExists } from "../support/require.ts";

export interface ProgramOptions {
  /** The file that Node runs. */
  readonly main: string;
  readonly args: readonly string[];
  /** A program with arguments that replaces itself with Node. */
  readonly under: readonly string[];
  readonly env: Readonly<Record<string, string>>;
  /** Its standard error is appended to this file. */
  readonly logFile: string;
}

/** An exit code, or the signal that ended the process. */
export type Ending = number | NodeJS.Signals;

/** The process ends with this one, however this one ends. */
const WITH_US = commandExists("setpriv") ? ["setpriv", "--pdeathsig", "KILL"] : [];

/** A server or a worker in its own process. It counts as running from the start, ready or not. */
export class Program {
  readonly ended: Promise<Ending>;
  readonly #child: ChildProcess;
  readonly #logFile: string;

  constructor({ main, args, under, env, logFile }: ProgramOptions) {
    const [program = "", ...words] = [...under, ...WITH_US, process.execPath, main, ...args];
    const file = openSync(logFile, "a");
    this.#logFile = logFile;
    this.#child = spawn(program, words, {
      env: cleanEnvironment(env),
      stdio: ["ignore", "ignore", file],
    });
    closeSync(file);
    this.ended = once(this.#child, "close").then(
      ([code, signal]) => (code as number | null) ?? (signal as NodeJS.Signals),
    );
  }

  get pid(): number {
    return this.#child.pid ?? 0;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** The end of its output. */
  lastWords(): string {
    return readFileSync(this.#logFile, "utf8").split("\n").slice(-12).join("\n");
  }
}
