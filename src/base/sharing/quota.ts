import { shareOfFree } from "../limits.ts";
import { UsageBySubject } from "./usage-by-subject.ts";

/**
 * The fraction of its fair share that a subject uses; above 1, it is over quota. `capacity` is the capacity not used by
 * other subjects. The share is exhausted when `used = part × (capacity − used)`, so the heaviest user is rejected
 * first, and some capacity always remains for the next. Network switches share buffers by this rule: Choudhury and Hahne,
 * "Dynamic queue length thresholds", 1998.
 */
export function shareRatio(used: number, capacity: number, part: number): number {
  return capacity <= 0 ? Infinity : (used * (1 + part)) / (capacity * part);
}

/** `shareRatio` for a subject that uses `used`, while all subjects together use `total` of `max`. */
export function usedRatio(
  subject: string,
  used: number,
  max: number,
  total: number,
  part: number = shareOfFree,
): number {
  // Anonymous clients cannot be told apart, so together they may use the full capacity.
  return subject === "" ? total / max : shareRatio(used, max - (total - used), part);
}

/** A limited amount that all subjects share by the rule of `shareRatio`. */
export class Quota extends UsageBySubject {
  readonly max: number;
  readonly #part: number;

  /** A subject may use `part` times what is still free. */
  constructor(max: number, part: number = shareOfFree) {
    super();
    this.max = max;
    this.#part = part;
  }

  /** The fraction of its share that a subject would use after acquiring `more`. */
  ratioOf(subject: string, more = 0): number {
    return usedRatio(subject, this.of(subject) + more, this.max, this.total + more, this.#part);
  }

  admits(subject: string, more: number): boolean {
    return this.ratioOf(subject, more) <= 1;
  }
}
