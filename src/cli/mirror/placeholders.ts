import type { OffsetRange } from "#storage/log";
import { isBlank } from "../erased-records.ts";
import type { ErasureCheck } from "../erased-records.ts";
import * as limits from "../limits.ts";
import { readIfThere } from "./resume.ts";
import type { PartitionPair } from "./resume.ts";

/**
 * The topic `default` cannot have gaps, so its mirror appends a blank placeholder for each erased record, and then
 * erases it. A run of placeholders is erased before any later record is sent. After a crash, only the last records of
 * the mirror can therefore be left to erase. All offsets are those of the source.
 */
export class Placeholders {
  readonly #pair: PartitionPair;
  readonly #flush: () => Promise<unknown>;
  #run: OffsetRange | undefined;

  /** `flush` resolves when all sent records are durable. */
  constructor(pair: PartitionPair, flush: () => Promise<unknown>) {
    this.#pair = pair;
    this.#flush = flush;
  }

  get isPending(): boolean {
    return this.#run !== undefined;
  }

  /** Call it after sending the placeholder. */
  async add(offset: number): Promise<void> {
    const from = this.#run?.from ?? offset;
    this.#run = { from, to: offset + 1 };
    if (offset + 1 - from >= limits.erasedRunRecordsMax) await this.erase();
  }

  async erase(): Promise<void> {
    if (this.#run === undefined) return;
    const { from, to } = this.#run;
    const { erase, shift } = this.#pair;
    this.#run = undefined;
    await this.#flush();
    await erase?.({ from: from - shift, to: to - shift });
  }

  /** Erases the placeholders that an earlier process has left directly before `end`. */
  async recover(end: number, isErased: ErasureCheck, signal: AbortSignal): Promise<void> {
    const { source, target, shift, erase } = this.#pair;
    if (erase === undefined) return;
    let from = end;
    for (; from > Math.max(shift, end - limits.erasedRunRecordsMax); from--) {
      const copy = await readIfThere(target, from - 1 - shift, signal);
      if (!copy || !isBlank(copy)) break;
    }
    if (from === end) return;
    const { lowest } = await source.offsets({ signal });
    for (let offset = Math.max(from, lowest); offset < end; offset++) {
      await ((await isErased(offset)) ? this.add(offset) : this.erase());
    }
    await this.erase();
  }
}
