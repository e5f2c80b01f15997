import { Shares } from "../base/index.ts";
import * as limits from "./limits.ts";

/**
 * A table that all subjects share. A subject's share is a multiple of the room that is still free, so
 * the largest user is refused first, and leaves room for the next one.
 */
export class Quota {
  readonly #max: number;
  readonly #shares = new Shares();

  constructor(max: number) {
    this.#max = max;
  }

  get total(): number {
    return this.#shares.total;
  }

  /** The subject that uses most. Looks at all subjects. */
  get largest(): string | undefined {
    return this.#shares.largest;
  }

  /** The part of its share that a subject would use with `more`. */
  ratioOf(subject: string, more = 0): number {
    // Clients without names cannot be told apart, so they may fill the table.
    if (subject === "") return (this.total + more) / this.#max;
    const used = this.#shares.of(subject);
    const room = this.#max - (this.total - used);
    const part = limits.consumerShareOfFree;
    return room <= 0 ? Infinity : ((used + more) * (1 + part)) / (room * part);
  }

  admits(subject: string, more: number): boolean {
    return this.ratioOf(subject, more) <= 1;
  }

  /** A negative amount is given back. */
  add(subject: string, amount: number): void {
    this.#shares.add(subject, amount);
  }
}
