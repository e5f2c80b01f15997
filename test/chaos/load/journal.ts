import type { Violation } from "../../../sim/checkers/index.ts";

/** The outcome of an append: its offset, rejected (`fail`), or unknown (`info`). */
export type Outcome = number | "fail" | "info";

/** The events in one second of the run. */
export interface Second {
  acknowledged: number;
  refused: number;
  unknown: number;
  reads: number;
  readonly latenciesMs: number[];
}

/** `atomic`: a record of an append to several topics. */
export type WriterKind = "idempotent" | "plain" | "conditional" | "atomic";

/** An append in progress. */
export interface Begun {
  readonly kind: WriterKind;
  readonly value: string;
  readonly invokedAt: number;
  readonly invokedMs: number;
}

/** For each rule, so that a frequent violation does not hide another one. */
const VIOLATIONS_MAX = 20;

/**
 * What the histories of all partitions share: the order of events, the counts for the report, and
 * violations that concern no single partition.
 */
export class Journal {
  readonly violations: Violation[] = [];
  readonly seconds: Second[] = [];
  /** The figures of the features, by their name in the report. */
  readonly counts: Record<string, number> = {};
  readonly tally: Record<WriterKind, number> = {
    idempotent: 0,
    plain: 0,
    conditional: 0,
    atomic: 0,
  };
  /** Finished appends by their outcome. */
  refused = 0;
  unknown = 0;
  /** Rejected appends that had an expected offset. */
  mismatches = 0;
  reads = 0;
  freshReads = 0;
  /** The time of the last acknowledgement, and the longest time between two. */
  lastAckMs: number;
  longestGapMs = 0;
  /** Called at once for each violation, also for those of other lists. */
  onViolation: (violation: Violation) => void = () => undefined;
  readonly #beganMs = performance.now();
  #moment = 0;

  constructor() {
    this.lastAckMs = this.#beganMs;
  }

  /** A position in the total order of events. */
  moment(): number {
    return ++this.#moment;
  }

  /** Milliseconds since the start of the run. */
  get nowMs(): number {
    return performance.now() - this.#beganMs;
  }

  get acknowledged(): number {
    return Object.values(this.tally).reduce((sum, count) => sum + count, 0);
  }

  get appends(): number {
    return this.acknowledged + this.refused + this.unknown;
  }

  begin(kind: WriterKind, value: string): Begun {
    return { kind, value, invokedAt: this.moment(), invokedMs: performance.now() };
  }

  end({ kind, invokedMs }: Begun, outcome: Outcome): void {
    const second = this.#second();
    if (outcome === "fail") {
      second.refused++;
      this.refused++;
      if (kind === "conditional") this.mismatches++;
    } else if (outcome === "info") {
      second.unknown++;
      this.unknown++;
    } else {
      second.acknowledged++;
      this.tally[kind]++;
      const now = performance.now();
      second.latenciesMs.push(now - invokedMs);
      this.longestGapMs = Math.max(this.longestGapMs, now - this.lastAckMs);
      this.lastAckMs = now;
    }
  }

  read(): void {
    this.reads++;
    this.#second().reads++;
  }

  count(name: string, more = 1): void {
    this.counts[name] = (this.counts[name] ?? 0) + more;
  }

  countOf(name: string): number {
    return this.counts[name] ?? 0;
  }

  highest(name: string, value: number): void {
    this.counts[name] = Math.max(this.counts[name] ?? 0, value);
  }

  /** Adds a violation with its time to a list, by default to that of the journal. */
  violate(rule: string, message: string, list: Violation[] = this.violations): void {
    if (list.filter((each) => each.rule === rule).length >= VIOLATIONS_MAX) return;
    const violation = { rule, message: `${message} (at ${(this.nowMs / 1_000).toFixed(1)} s)` };
    list.push(violation);
    this.onViolation(violation);
  }

  #second(): Second {
    const at = Math.floor(this.nowMs / 1_000);
    while (this.seconds.length <= at) {
      this.seconds.push({ acknowledged: 0, refused: 0, unknown: 0, reads: 0, latenciesMs: [] });
    }
    return this.seconds[at] as Second;
  }
}
