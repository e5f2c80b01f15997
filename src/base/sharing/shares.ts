import { shareOfFree } from "../limits.ts";
import { UsageBySubject } from "./usage-by-subject.ts";

/**
 * The fraction of its fair share of a resource that a subject (client identity) uses. Above 1, it exceeds its share.
 *
 * `capacity` is the amount not used by other subjects. A subject may use up to `part` times the amount that remains
 * free, so its share is exhausted when `used = part × (capacity − used)`. The heaviest user is therefore rejected
 * first, and some capacity always remains for other subjects. Network switches share buffers by this rule: Choudhury
 * and Hahne, "Dynamic queue length thresholds", 1998.
 */
export function shareRatio(used: number, capacity: number, part: number): number {
  return capacity <= 0 ? Infinity : (used * (1 + part)) / (capacity * part);
}

/**
 * The fraction of its fair share that `subject` uses; see `shareRatio`. `used` is this subject's usage, `total` is the
 * usage of all subjects including this one, and `max` is the size of the resource.
 */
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

/** Tracks the usage of a limited resource, and limits each client (subject) to a fair share (see `shareRatio`). */
export class Shares extends UsageBySubject {
  readonly max: number;
  readonly #part: number;

  /**
   * `part` limits each subject (client identity) to `part` times the capacity that remains free. For example, if `part`
   * is 3, a single subject can use 3/4 of `max`, which leaves 1/4 free.
   */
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
