import { execFile } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { rateOf } from "../support/statistics.ts";
import { VALUE_POOL, valueOf } from "../support/values.ts";
import { findProgram } from "./programs.ts";

const ROUND_MS_MAX = 120_000;
const NEWLINE = Buffer.from("\n");
const SPACE = 0x20;

/** librdkafka's client, through its command line tool. */
export class Kcat {
  readonly #file: string;
  #linesCount = 0;

  constructor(folder: string) {
    this.#file = join(folder, "lines");
  }

  /**
   * Appends the values from `from` to `to`, with spaces in place of line feeds. Returns the records
   * per second. Throws `PeerAbsent` without kcat.
   */
  async produce(address: string, topic: string, from: number, to: number): Promise<number> {
    const program = findProgram("kcat");
    // The values repeat, so all rounds can send the same file.
    if (!valueOf(from).equals(valueOf(0))) throw new Error("a round ends amid the values");
    if (this.#linesCount !== to - from) this.#writeLines(to - from);
    const args = ["-P", "-b", address, "-t", topic, "-p", "0", "-X", "acks=all", "-l", this.#file];
    return await rateOf(to - from, () =>
      promisify(execFile)(program, args, { timeout: ROUND_MS_MAX }),
    );
  }

  #writeLines(count: number): void {
    const lines = VALUE_POOL.map((value) =>
      Buffer.concat([value.map((byte) => (byte === NEWLINE[0] ? SPACE : byte)), NEWLINE]),
    );
    const all = Buffer.concat(lines);
    writeFileSync(this.#file, Buffer.alloc((count * all.length) / lines.length, all), {
      flush: true,
    });
    this.#linesCount = count;
  }
}
