import type { OffsetRange } from "#storage/log";
import { isBlank } from "../erased-records.ts";
import type { ErasureCheck } from "../erased-records.ts";
import * as limits from "../limits.ts";
import { readIfThere } from "./resume.ts";
import type { PartitionPair } from "./resume.ts";

/**
 * Mirrors erased records into the `default` topic, which cannot have offset gaps. For each erased record, the mirror
 * appends a blank placeholder record, and then erases the placeholder.
 *
 * Consecutive placeholders are erased before any later record is sent. After a crash, unerased placeholders can
 * therefore exist only at the end of the target. All offsets in this class are source offsets.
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

  /** Queues the placeholder at `offset` for erasure. The caller must already have sent the placeholder. */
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
    const { lowest } = await source.offsets({ consistency: "stale", signal });
    for (let offset = Math.max(from, lowest); offset < end; offset++) {
      await ((await isErased(offset)) ? this.add(offset) : this.erase());
    }
    await this.erase();
  }
}
