import type { Violation } from "./violation.ts";

/**
 * The offsets that one consumer received, in order. A new session begins where the last one ended.
 */
export interface Session {
  readonly consumer: string;
  /** The offset at which it was to begin. */
  readonly from: number;
  readonly offsets: readonly number[];
}

/**
 * S1: a consumer receives all offsets from its start in order: none is skipped, repeated or
 * reordered.
 */
export function checkSessions(sessions: readonly Session[]): Violation[] {
  const violations: Violation[] = [];
  for (const { consumer, from, offsets } of sessions) {
    const at = offsets.findIndex((offset, i) => offset !== from + i);
    if (at < 0) continue;
    const message = `consumer ${consumer} received offset ${offsets[at] ?? "?"} instead of ${from + at}`;
    violations.push({ rule: "S1", message });
  }
  return violations;
}

/** The records of a replica in the final state. */
export interface Holding {
  readonly replica: number;
  /** The offset of its first record. */
  readonly from: number;
  readonly values: readonly string[];
}

/**
 * D1: after the faults have ended, all replicas have the same records up to the same end, the
 * acknowledged ones included.
 */
export function checkDrain(
  holdings: readonly Holding[],
  next: number,
  acknowledged: ReadonlyMap<number, string>,
): Violation[] {
  const violations: Violation[] = [];
  const fail = (message: string): void => void violations.push({ rule: "D1", message });
  const starts = new Set(holdings.map(({ from }) => from));
  if (starts.size > 1) fail(`the replicas begin at ${[...starts].join(" and ")}`);
  const known = new Map<number, string>(acknowledged);
  for (const { replica, from, values } of holdings) {
    const end = from + values.length;
    if (end !== next) fail(`replica ${replica} ends at offset ${end}, but the log at ${next}`);
    values.forEach((value, i) => {
      const before = known.get(from + i);
      if (before === undefined) {
        known.set(from + i, value);
      } else if (before !== value) {
        fail(
          `replica ${replica} has "${value}" at offset ${from + i}, where "${before}" was acknowledged or is on another replica`,
        );
      }
    });
  }
  for (const offset of acknowledged.keys()) {
    if (offset >= next) fail(`offset ${offset} was acknowledged, but the log ends at ${next}`);
  }
  return violations;
}

/** An attempt of an idempotent producer that was acknowledged or is in the log. */
export interface Sequenced {
  readonly producer: string;
  readonly sequence: number;
  readonly offset: number;
}

/**
 * P2: a producer's records follow the order of their sequence numbers without a gap.
 * `ends` has the last sequence of each producer in an earlier topic with the same name, and is
 * updated. In the new topic, the producer goes on after it, or repeats it if its answer was lost.
 */
export function checkSequences(
  records: readonly Sequenced[],
  ends: Map<string, number> = new Map(),
): Violation[] {
  const violations: Violation[] = [];
  const next = new Map<string, number>();
  for (const { producer, sequence, offset } of records.toSorted((a, b) => a.offset - b.offset)) {
    const former = ends.get(producer) ?? -1;
    const expected = next.get(producer) ?? former + 1;
    const isRepeated = !next.has(producer) && sequence === former;
    if (sequence !== expected && !isRepeated) {
      const message = `producer ${producer} has sequence ${sequence} at offset ${offset} instead of ${expected}`;
      violations.push({ rule: "P2", message });
    }
    next.set(producer, sequence + 1);
  }
  for (const [producer, sequence] of next) ends.set(producer, sequence - 1);
  return violations;
}

/** Counts of the events of a run. */
export interface Tally {
  readonly acknowledged: number;
  readonly appends: number;
  readonly reads: number;
  readonly leaders: number;
}

/** V1: a run without any activity proves nothing. */
export function checkNotVacuous({ acknowledged, appends, reads, leaders }: Tally): Violation[] {
  const violations: Violation[] = [];
  const fail = (message: string): void => void violations.push({ rule: "V1", message });
  if (acknowledged === 0) fail(`none of ${appends} appends was acknowledged`);
  if (appends === 0) fail("nothing was appended");
  if (reads === 0) fail("nothing was read");
  if (leaders === 0) fail("no replica was ever leader");
  return violations;
}
