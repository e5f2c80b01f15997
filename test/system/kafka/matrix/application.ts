import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcessWithoutNullStreams } from "node:child_process";
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { cleanEnvironment } from "../../../support/program.ts";
import { until } from "../../../support/until.ts";
import type { CommandLine } from "../clients/install.ts";

/** Longer than the default session timeout of every client. */
const PATIENCE_MS = 90_000;
const POLL_MS = 100;

/** A running program of the matrix. */
export class Application implements AsyncDisposable {
  readonly lines: string[] = [];
  stderr = "";
  readonly #child: ChildProcessWithoutNullStreams;
  readonly #closed: Promise<unknown>;

  constructor([program, ...args]: CommandLine, servers: string, onLine?: (line: string) => void) {
    this.#child = spawn(program, [...args, servers], { env: cleanEnvironment() });
    this.#closed = once(this.#child, "close");
    createInterface(this.#child.stdout).on("line", (line) => {
      this.lines.push(line);
      onLine?.(line);
    });
    this.#child.stderr.setEncoding("utf8").on("data", (text: string) => (this.stderr += text));
  }

  /** Rejects as soon as the program exits. */
  until(what: string, isDone: () => boolean | Promise<boolean>): Promise<void> {
    const report = (): string =>
      `waiting for ${what}; output: ${JSON.stringify(this.lines.slice(-20))}\n${this.stderr.slice(0, 3_000)}`;
    const check = (): boolean | Promise<boolean> => {
      if (this.#child.exitCode !== null) assert.fail(`the program exited while ${report()}`);
      return isDone();
    };
    return until(check, report, PATIENCE_MS, () => sleep(POLL_MS));
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#child.kill("SIGKILL");
    await this.#closed;
  }
}
