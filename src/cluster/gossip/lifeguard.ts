/**
 * The local health multiplier of Lifeguard. A member that receives few responses is probably slow
 * itself, so it waits longer before it suspects others (Dadgar, Phillips, Currey: "Lifeguard",
 * section IV-A).
 */
export class Awareness {
  /** 0 is healthy. */
  score = 0;
  readonly #max: number;

  /** The score stays below `max`. */
  constructor(max: number) {
    this.#max = max;
  }

  apply(delta: number): void {
    this.score = Math.min(this.#max - 1, Math.max(0, this.score + delta));
  }

  /** Scales a timeout by the local health score. */
  scale(time: number): number {
    return time * (this.score + 1);
  }
}

/**
 * The minimum duration of a suspicion in ms. It grows with the logarithm of the cluster size, like
 * the time to disseminate messages.
 */
export function suspicionMinMs(
  multiplier: number,
  membersCount: number,
  probeIntervalMs: number,
): number {
  return multiplier * Math.max(1, Math.log10(Math.max(1, membersCount))) * probeIntervalMs;
}

/**
 * The number of confirmations that reduce a suspicion to its minimum; 0 if there are too few other
 * members.
 */
export function confirmationsExpected(multiplier: number, membersCount: number): number {
  const expected = multiplier - 2;
  return membersCount - 2 < expected ? 0 : expected;
}

/**
 * Returns the suspicion timeout, measured from the start of the suspicion. It falls from `maxMs` to `minMs` as the
 * number of confirmations from other members approaches `expected`.
 */
export function suspicionMs(
  confirmations: number,
  expected: number,
  minMs: number,
  maxMs: number,
): number {
  if (expected < 1) return minMs;
  const fraction = Math.log(confirmations + 1) / Math.log(expected + 1);
  return Math.max(minMs, Math.floor(maxMs - fraction * (maxMs - minMs)));
}

/**
 * A suspicion in Lifeguard. It starts with a long duration, and each member that independently
 * suspects the same target shortens it. A single slow member therefore cannot cause a quick failure
 * report, and a real failure is confirmed soon (Lifeguard, section IV-B). The caller runs the timer.
 */
export class Suspicion {
  readonly startTick: number;
  readonly expected: number;
  readonly #accusers: Set<string>;

  constructor(startTick: number, from: string, expected: number) {
    this.startTick = startTick;
    this.expected = expected;
    this.#accusers = new Set([from]);
  }

  get confirmations(): number {
    return this.#accusers.size - 1;
  }

  /** Returns false if `from` was already counted, or if there are enough confirmations. */
  confirm(from: string): boolean {
    if (this.confirmations >= this.expected || this.#accusers.has(from)) return false;
    this.#accusers.add(from);
    return true;
  }
}
