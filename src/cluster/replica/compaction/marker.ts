import { JobSession } from "#base";
import type { JobOptions } from "#base";
import type { Feeder } from "./feeder.ts";
import { END_MARKING, freeKept, MARK } from "./jobs.ts";
import type { MarkOutput, Marks } from "./jobs.ts";
import { buffersOf } from "./marking.ts";
import type { MarkingRules, MarkingState } from "./marking.ts";

/**
 * Runs the jobs of one `Marking`. The key table stays in their thread: V8 counts a buffer that a thread returns as new
 * memory, so a large table would cause a full collection on the event loop after nearly each job.
 */
export class Marker {
  needsAnotherPass: boolean = false;
  readonly #feeder: Feeder;
  readonly #session = new JobSession();
  #initial: MarkingState | undefined;
  #beginsPass = false;

  constructor(feeder: Feeder, initial: MarkingState) {
    this.#feeder = feeder;
    this.#initial = initial;
  }

  /** The next batches belong to a further pass. */
  nextPass(): void {
    this.#beginsPass = true;
  }

  /** Marks some of the batches in the feeder. */
  async mark(rules: MarkingRules, mayBeLarge: boolean): Promise<MarkOutput> {
    const { initial, options } = this.#nextJob();
    const fields = { rules, initial, beginsPass: this.#beginsPass, mayBeLarge };
    this.#beginsPass = false;
    const output = await this.#feeder.run(MARK, fields, options);
    this.needsAnotherPass = output.needsAnotherPass;
    return output;
  }

  /** Call this once, with the number of records in one pass. The caller frees the marks. */
  async finish(rules: MarkingRules, recordCount: number): Promise<Marks> {
    const { initial, options } = this.#nextJob();
    const marks = await this.#feeder.run(END_MARKING, { rules, initial, recordCount }, options);
    this.#session.end();
    return marks;
  }

  /** Frees the state that the jobs have kept. Yields the work done, in bytes. */
  *close(): Generator<number, void> {
    yield* freeKept(this.#session);
    this.#session.end();
  }

  #nextJob(): { readonly initial: MarkingState | undefined; readonly options: JobOptions } {
    const initial = this.#initial;
    this.#initial = undefined;
    return {
      initial,
      options: { transfer: initial && buffersOf(initial), session: this.#session },
    };
  }
}
