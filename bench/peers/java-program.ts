import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { kafkaClassPath } from "./kafka-jars.ts";
import { findProgram } from "./programs.ts";

/**
 * A program of this folder with Kafka's Java client, which runs from its source. Each line of its
 * standard input is a command, and is answered by one line: "ok" and a result, or "failed" and the reason.
 */
export class JavaProgram implements AsyncDisposable {
  readonly #process: ChildProcess;
  readonly #answers: AsyncIterator<string>;

  private constructor(process: ChildProcess, answers: AsyncIterator<string>) {
    this.#process = process;
    this.#answers = answers;
  }

  /** Throws `PeerAbsent` without Java or Kafka's jars. */
  static async start(file: string, args: readonly string[] = []): Promise<JavaProgram> {
    const source = join(import.meta.dirname, file);
    const child = spawn(findProgram("java"), ["-cp", kafkaClassPath(), source, ...args], {
      stdio: ["pipe", "pipe", "ignore"],
    });
    await once(child, "spawn");
    const lines = createInterface({ input: child.stdout });
    return new JavaProgram(child, lines[Symbol.asyncIterator]());
  }

  async call(...words: readonly (string | number)[]): Promise<string> {
    this.#process.stdin?.write(`${words.join(" ")}\n`);
    const next = await this.#answers.next();
    const answer = next.done === true ? "failed the process has ended" : next.value;
    if (answer.startsWith("ok ")) return answer.slice("ok ".length);
    throw new Error(`Kafka's client, ${words.join(" ")}: ${answer}`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    if (this.#process.exitCode !== null || this.#process.signalCode !== null) return;
    const exited = once(this.#process, "exit");
    this.#process.stdin?.end();
    await exited;
  }
}
