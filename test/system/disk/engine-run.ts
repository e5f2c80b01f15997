import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import type { ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, openSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { decodeBatch } from "../../../src/base/index.ts";
import { openLog } from "../../../src/clients/embedded/index.ts";
import { cleanEnvironment } from "../../support/program.ts";
import { engineProgram } from "./engine-program.ts";
import { valueOf } from "./engine-value.ts";

/** The range of serial numbers for one process; larger than it can write before it is killed. */
const SERIALS = 1_000_000;

export interface EngineChildOptions {
  readonly writers?: number;
  /** The number of appends of each writer. Default: until the process is killed. */
  readonly groups?: number;
  readonly segmentBytesMax?: number;
  /** Remove records of a topic all the time, so that segments are rewritten. */
  readonly rewrites?: boolean;
  /** A program with arguments that runs the process, such as strace. */
  readonly under?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

/**
 * A log that is written by processes which are killed, and a journal of the acknowledged records,
 * which is kept in this process.
 */
export class EngineRun {
  readonly directory: string;
  acknowledged = 0;
  processes = 0;
  /** The serial number that was acknowledged at each offset. */
  readonly #journal: (number | undefined)[] = [];
  /** The serial number that was read at each offset. It must never change. */
  readonly #seen: number[] = [];
  /** The acknowledged records of the topic `kept`. Each has the value of its offset. */
  #keptCount = 0;
  #commits = false;
  readonly #output: string;

  /**
   * `output` is the file for the processes' output. It must not be affected by faults of the log's
   * disk.
   */
  constructor(directory: string, output = `${directory}.said`) {
    this.directory = directory;
    this.#output = output;
  }

  /** Starts the next process. */
  start(options: EngineChildOptions = {}): EngineProcess {
    const { writers = 4, groups, segmentBytesMax = 8192, rewrites = false } = options;
    const { under = [], env } = options;
    const first = this.processes++ * SERIALS;
    const commits = this.#commits;
    const settings = JSON.stringify({ first, writers, groups, segmentBytesMax, rewrites, commits });
    const command = [...under, process.execPath, engineProgram(), this.directory, settings];
    return new EngineProcess(command, env ?? {}, this.#output, (line) => this.#take(line));
  }

  /**
   * Opens the log in this process and compares it with the journal, either completely or from the
   * end of the last comparison. Throws at the first difference.
   */
  async verify(extent: "new" | "all" = "new"): Promise<void> {
    await using log = await openLog(this.directory, { freeBytesMin: 0, scrubBytesPerSecond: 0 });
    assert.deepEqual(log.storage.repairs.recovery.damage, [], "no damage is reported");
    assert.ok(log.nextOffset >= this.#journal.length, "every acknowledged offset exists");
    assert.ok(log.nextOffset >= this.#seen.length, "every offset that was read exists");
    let offset = extent === "all" ? 0 : this.#seen.length;
    if (offset < log.nextOffset) {
      for await (const batch of log.batches({ from: offset })) {
        for (const record of decodeBatch(batch)) {
          if (record.offset < offset) continue;
          assert.equal(record.offset, offset, "offsets are dense");
          this.#check(offset++, Buffer.from(record.value ?? []).toString());
        }
      }
    }
    assert.equal(offset, log.nextOffset, "every record was read");
    const serials = new Set(this.#seen);
    assert.equal(serials.size, this.#seen.length, "no record is duplicated");
    if (this.#keptCount === 0) return;
    let kept = 0;
    for await (const batch of log.topic("kept").batches({ from: 0 })) {
      for (const { value } of decodeBatch(batch)) {
        assert.equal(Buffer.from(value ?? []).toString(), valueOf(kept++));
      }
    }
    assert.ok(kept >= this.#keptCount, "every acknowledged record of the topic exists");
  }

  /** Makes the program commit its entries, as a server does. Only committed segments are merged. */
  allowMerges(): void {
    this.#commits = true;
  }

  /** The step that a merge has reached, by its file; undefined if none is running. */
  get mergeStep(): "writing" | "installing" | undefined {
    const names = readdirSync(this.#segments);
    if (names.some((name) => name.endsWith(".merge"))) return "installing";
    return names.some((name) => name.endsWith(".merge.tmp")) ? "writing" : undefined;
  }

  get #segments(): string {
    return join(this.directory, "logs", "default");
  }

  /** The space that rewriting the present segments has given back. */
  async reclaimedBytes(): Promise<number> {
    await using log = await openLog(this.directory, { freeBytesMin: 0, scrubBytesPerSecond: 0 });
    return log.engine.reclaimStatus.reclaimedBytes;
  }

  #check(offset: number, value: string): void {
    const serial = Number.parseInt(value, 10);
    assert.equal(value, valueOf(serial), `the bytes at offset ${offset}`);
    assert.equal(this.#journal[offset] ?? serial, serial, `the acknowledged record at ${offset}`);
    assert.equal(this.#seen[offset] ?? serial, serial, `the record read earlier at ${offset}`);
    this.#seen[offset] = serial;
  }

  #take(line: string): void {
    const [word, ...rest] = line.split(" ");
    const numbers = rest.map(Number);
    if (word === "open") {
      const [, next = 0] = numbers;
      assert.ok(
        next >= this.#journal.length,
        `opened at ${next}, ${this.#journal.length} acknowledged`,
      );
      return;
    }
    if (word === "kept") {
      this.#keptCount = numbers[0] ?? 0;
      return;
    }
    assert.equal(word, "ack");
    const [baseOffset = 0, serial = 0, count = 0] = numbers;
    for (let i = 0; i < count; i++) {
      assert.equal(this.#journal[baseOffset + i], undefined, "an offset is assigned once");
      this.#journal[baseOffset + i] = serial + i;
    }
    this.acknowledged += count;
  }
}

/** One process of a run. */
export class EngineProcess implements AsyncDisposable {
  /** The exit code or signal, after the output has been processed. */
  readonly ended: Promise<number | NodeJS.Signals>;
  readonly #child: ChildProcess;
  readonly #output: string;
  #stderr = "";

  /** The output goes to a file: with a full pipe, the process would block or lose lines. */
  constructor(
    [program = "", ...args]: readonly string[],
    env: Readonly<Record<string, string>>,
    output: string,
    take: (line: string) => void,
  ) {
    this.#output = output;
    const descriptor = openSync(output, "w");
    const child = spawn(program, args, {
      env: cleanEnvironment(env),
      stdio: ["ignore", descriptor, "pipe"],
    });
    closeSync(descriptor);
    this.#child = child;
    child.stderr?.setEncoding("utf8").on("data", (text: string) => (this.#stderr += text));
    this.ended = this.#end(take);
    // The caller that kills the process awaits this promise, and then gets an earlier failure.
    this.ended.catch(() => undefined);
  }

  /** Resolves when the log is open, or when the process has ended before. */
  async opened(): Promise<void> {
    while (this.#child.exitCode === null && this.#child.signalCode === null) {
      if (statSync(this.#output).size > 0) return;
      await sleep(2);
    }
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** A process that a failed test leaves paused would keep its file system busy. */
  async [Symbol.asyncDispose](): Promise<void> {
    this.signal("SIGKILL");
    await this.ended.catch(() => undefined);
  }

  async #end(take: (line: string) => void): Promise<number | NodeJS.Signals> {
    const [code, signal] = (await once(this.#child, "close")) as [number | null, NodeJS.Signals];
    // Ignores an incomplete last line.
    const lines = readFileSync(this.#output, "utf8").split("\n").slice(0, -1);
    for (const line of lines) take(line);
    if (code === 1) throw new Error(`the process failed: ${this.#stderr}`);
    return code ?? signal;
  }
}
