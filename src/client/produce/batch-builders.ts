import { BatchBuilder } from "../../base/index.ts";

/** Unused builders that are kept for the next batches. */
const SPARE_MAX = 64;

/** Builders are reused, because each has a buffer. */
export class Builders {
  readonly #bytesMax: number;
  readonly #spare: BatchBuilder[] = [];

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  take(): BatchBuilder {
    return this.#spare.pop() ?? new BatchBuilder({ bytesMax: this.#bytesMax });
  }

  /** Takes back a builder without records. */
  release(builder: BatchBuilder): void {
    if (this.#spare.length < SPARE_MAX) this.#spare.push(builder);
  }
}
