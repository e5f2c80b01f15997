import { spawn } from "node:child_process";
import type { ChildProcessByStdio } from "node:child_process";
import { once } from "node:events";
import type { Readable, Writable } from "node:stream";
import { cleanEnvironment } from "../../../support/program.ts";

/** Enough for the start of a program and for any request on a busy machine. */
const PATIENCE_MS = 120_000;
/** For programs that live for a minute: start quickly, and leave the processors to the others. */
const JVM = [
  ...["-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-Xmx512m"],
  "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn",
];
const SAID_CHARS_MAX = 5_000;

export interface JavaOptions {
  readonly classPath: string;
  readonly main: string;
  readonly args?: readonly string[];
  /** Also for temporary files, which a killed process cannot delete. */
  readonly folder: string;
}

/** The arguments of `java` for a program. */
export function javaArguments({ classPath, main, args = [], folder }: JavaOptions): string[] {
  return [...JVM, `-Djava.io.tmpdir=${folder}`, "-cp", classPath, main, ...args];
}

/** A Java program in its own process, which can be started again after its end. */
export class JavaProcess implements AsyncDisposable {
  readonly #options: JavaOptions;
  #child: ChildProcessByStdio<Writable, Readable, Readable> | undefined;
  #ended: Promise<unknown> = Promise.resolve();
  #printed = "";
  #errors = "";

  constructor(options: JavaOptions) {
    this.#options = options;
    this.start();
  }

  start(): void {
    const { folder } = this.#options;
    const all = javaArguments(this.#options);
    const child = spawn("java", all, { env: cleanEnvironment(), cwd: folder, stdio: "pipe" });
    this.#child = child;
    this.#printed = "";
    this.#ended = once(child, "close").then(() => (this.#child = undefined));
    child.stdout.setEncoding("utf8").on("data", (text: string) => (this.#printed += text));
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#errors = (this.#errors + text).slice(-SAID_CHARS_MAX);
    });
    // A process that ended is reported by the next call.
    child.stdin.on("error", () => undefined);
  }

  /** The end of what the process printed, for the message of a failed test. */
  get said(): string {
    return `${this.#options.main}: ${this.#printed.slice(-SAID_CHARS_MAX)}\n${this.#errors}`;
  }

  /** Resolves when the output after position `from` matches. */
  async prints(what: RegExp, from = 0): Promise<RegExpExecArray> {
    const late = AbortSignal.timeout(PATIENCE_MS);
    for (;;) {
      const match = what.exec(this.#printed.slice(from));
      if (match !== null) return match;
      const child = this.#child;
      if (late.aborted || child === undefined) {
        throw new Error(`no ${String(what)} in ${this.said}`);
      }
      await Promise.race([once(child.stdout, "data"), once(late, "abort"), this.#ended]);
    }
  }

  /** Sends a request in JSON, and returns the answer of the program, which is one line. */
  async ask<T>(request: object): Promise<T> {
    const from = this.#printed.length;
    this.#child?.stdin.write(`${JSON.stringify(request)}\n`);
    await this.prints(/\n/, from);
    const answer = JSON.parse(this.#printed.slice(from)) as T & { readonly error?: string };
    if (answer.error !== undefined) throw new Error(`${answer.error}: ${this.said}`);
    return answer;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /** Ends the process if it is running, and waits for its end. */
  async end(signal: NodeJS.Signals): Promise<void> {
    this.signal(signal);
    await this.#ended;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.end("SIGKILL");
  }
}

/** Runs a test, and adds the output of the processes to its error. */
export async function withOutput<T>(
  processes: readonly JavaProcess[],
  work: () => Promise<T>,
): Promise<T> {
  try {
    return await work();
  } catch (error) {
    const output = processes.map(({ said }) => said).join("\n");
    throw new Error(`${String(error)}\n${output}`, { cause: error });
  }
}
