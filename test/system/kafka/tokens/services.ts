/**
 * An application for each client, which gets its tokens from the provider.
 *
 * Its arguments are its name, the servers, the CA file, the provider's token endpoint and the client secret. The name
 * is also its client id, topic and group. It appends ten ascending numbers a second, reads them back, and prints one line
 * for each event: `acknowledged N`, `read N`, and `failed …` for a call that failed. It exits at any error that would
 * need a restart.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { cleanEnvironment } from "../../../support/program.ts";
import { until } from "../../../support/until.ts";
import { installClient } from "../clients/install.ts";
import { installed } from "../../support/toolchain.ts";
import type { CommandLine } from "../clients/install.ts";
import { classPath, TOOLS } from "../tools/install.ts";
import { javaArguments } from "../tools/java.ts";
import { PACKAGES } from "./provider.ts";

export const SERVICES = [
  "java",
  "librdkafka",
  "kafkajs",
  "platformatic",
  "node",
  "browser",
] as const;
export type ServiceName = (typeof SERVICES)[number];

/** More than a client has in flight. */
const PROGRESS_RECORDS = 10;
const STDERR_CHARS_MAX = 3_000;
const HERE = import.meta.dirname;

/** Installs the client if necessary. `folder` is for temporary files. */
export async function commandOf(name: ServiceName, folder: string): Promise<CommandLine> {
  if (name === "java") {
    const main = join(HERE, "Service.java");
    return ["java", ...javaArguments({ classPath: await classPath(TOOLS), main, folder })];
  }
  if (name === "librdkafka") {
    const [python] = await installClient("confluent");
    return [python, "-B", join(HERE, "confluent_service.py")];
  }
  return [process.execPath, join(HERE, "node-service.mjs"), await installed(PACKAGES)];
}

export class Service implements AsyncDisposable {
  readonly name: ServiceName;
  readonly acknowledged: number[] = [];
  readonly read: number[] = [];
  readonly failures: string[] = [];
  #stderr = "";
  readonly #child: ChildProcess;

  constructor(name: ServiceName, [program, ...args]: CommandLine, caFile: string) {
    const child = spawn(program, args, { env: cleanEnvironment({ NODE_EXTRA_CA_CERTS: caFile }) });
    this.name = name;
    this.#child = child;
    child.stderr.setEncoding("utf8").on("data", (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-STDERR_CHARS_MAX);
    });
    createInterface({ input: child.stdout }).on("line", (line) => {
      const [event, number] = line.split(" ");
      if (event === "acknowledged" || event === "read") this[event].push(Number(number));
      else this.failures.push(line);
    });
  }

  /** Resolves when more records have been acknowledged, and all of them have been read. */
  async progress(): Promise<void> {
    const count = this.acknowledged.length + PROGRESS_RECORDS;
    await this.#until("appends nothing", () => this.acknowledged.length >= count);
    const last = Math.max(...this.acknowledged);
    await this.#until("reads nothing", () => (this.read.at(-1) ?? -1) >= last);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#hasExited) return;
    this.#child.kill("SIGKILL");
    await once(this.#child, "close");
  }

  get #hasExited(): boolean {
    return (this.#child.exitCode ?? this.#child.signalCode) !== null;
  }

  async #until(problem: string, holds: () => boolean): Promise<void> {
    const details = (): string => [...this.failures.slice(-3), this.#stderr].join("\n");
    await until(
      () => this.#hasExited || holds(),
      () => `${this.name} ${problem}: ${details()}`,
    );
    assert.ok(!this.#hasExited, `${this.name} has exited: ${details()}`);
  }
}
