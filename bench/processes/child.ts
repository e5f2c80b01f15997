import { fork } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { execPath } from "node:process";
import { fileURLToPath } from "node:url";
import { profilingFlags } from "../runner/profiling.ts";
import { cpuSeconds } from "../support/processes.ts";

/** The messages between a row and another process. */
export interface ChildRequest {
  readonly id: number;
  readonly name: string;
  readonly argument: unknown;
}

export interface ChildReply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: string;
}

const STOP_MS_MAX = 10_000;

/**
 * An additional process of a row, such as a server or a client, with functions that are called by
 * name.
 */
export class Child implements AsyncDisposable {
  readonly #process: ChildProcess;
  readonly #waiting = new Map<number, (reply: ChildReply) => void>();
  #nextId = 1;

  private constructor(process: ChildProcess) {
    this.#process = process;
    process.on("message", (reply: ChildReply) => {
      this.#waiting.get(reply.id)?.(reply);
      this.#waiting.delete(reply.id);
    });
    process.on("exit", (code, signal) => {
      const error = `a process of the row has ended (${String(signal ?? code)})`;
      for (const [id, wake] of this.#waiting) wake({ id, error });
      this.#waiting.clear();
    });
  }

  /** Starts a file of this folder, given by its name without suffix. `node` is another Node to run it, and `wrapper` a command that runs Node. */
  static async start(
    name: string,
    args: readonly string[] = [],
    node: string = execPath,
    wrapper: readonly string[] = [],
  ): Promise<Child> {
    const file = fileURLToPath(new URL(`./${name}.js`, import.meta.url));
    const [program, ...execArgv] = [...wrapper, node, ...profilingFlags()];
    const process = fork(file, [...args], {
      execPath: program,
      execArgv,
      serialization: "advanced",
    });
    await once(process, "spawn");
    return new Child(process);
  }

  get pid(): number {
    const { pid } = this.#process;
    if (pid === undefined) throw new Error("the process was not started");
    return pid;
  }

  /** The processor time so far, for all threads. */
  get cpuSeconds(): number {
    return cpuSeconds(this.pid);
  }

  async call(name: string, argument?: unknown): Promise<unknown> {
    const id = this.#nextId++;
    const answered = new Promise<ChildReply>((resolve) => this.#waiting.set(id, resolve));
    if (!this.#process.connected) throw new Error("the process has ended");
    this.#process.send({ id, name, argument } satisfies ChildRequest);
    const { result, error } = await answered;
    if (error !== undefined) throw new Error(`${name}: ${error}`);
    return result;
  }

  /**
   * Kills the process. For its files, this is like a power cut without data loss in the page cache.
   */
  async kill(): Promise<void> {
    await this.#end(() => this.#process.kill("SIGKILL"));
  }

  /** Closes the channel, which makes the process end by itself. */
  async [Symbol.asyncDispose](): Promise<void> {
    const timer = setTimeout(() => this.#process.kill("SIGKILL"), STOP_MS_MAX);
    await this.#end(() => this.#process.connected && this.#process.disconnect());
    clearTimeout(timer);
  }

  async #end(how: () => unknown): Promise<void> {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
    const exited = once(this.#process, "exit");
    how();
    await exited;
  }
}
