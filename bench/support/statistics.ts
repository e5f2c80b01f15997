/** A percentile of an unsorted list that is not empty; `share` is 0.5 for the median. */
export function percentile(values: ArrayLike<number>, share: number): number {
  const sorted = Float64Array.from(values).sort();
  const at = Math.min(sorted.length - 1, Math.max(0, Math.ceil(sorted.length * share) - 1));
  const found = sorted[at];
  if (found === undefined) throw new Error("the list is empty");
  return found;
}

export function median(values: readonly number[]): number {
  const upper = percentile(values, 0.5);
  if (values.length % 2 === 1) return upper;
  const sorted = values.toSorted((a, b) => a - b);
  return (upper + (sorted[values.length / 2] ?? upper)) / 2;
}

export interface Paired {
  readonly value: number;
  readonly limit: number;
  readonly ratio: number;
}

export function paired(value: number, limit: number): Paired {
  return { value, limit, ratio: value / limit };
}

export interface Range {
  readonly min: number;
  readonly max: number;
}

export interface Ranged extends Paired {
  readonly valueRange: Range;
  readonly limitRange: Range;
}

export function mediansOf(pairs: readonly Paired[]): Paired {
  const of = (key: keyof Paired): number => median(pairs.map((pair) => pair[key]));
  return { value: of("value"), limit: of("limit"), ratio: of("ratio") };
}

/** The medians, with the lowest and highest figure of each side. */
export function withRanges(pairs: readonly Paired[]): Ranged {
  const of = (key: keyof Paired): Range => {
    const figures = pairs.map((pair) => pair[key]);
    return { min: Math.min(...figures), max: Math.max(...figures) };
  };
  return { ...mediansOf(pairs), valueRange: of("value"), limitRange: of("limit") };
}

type Side = (round: number) => Promise<number>;

/**
 * Measures both sides alternately (A B A B …). Returns the medians, and the median of the ratios of
 * adjacent measurements, because the speed of a machine changes over time. One additional pair
 * first, as a warm-up.
 */
export async function inPairs(pairs: number, ours: Side, theirs: Side): Promise<Paired> {
  return mediansOf(await measurePairs(pairs, ours, theirs));
}

/** Like `inPairs`, but returns every pair after the warm-up. */
export async function measurePairs(pairs: number, ours: Side, theirs: Side): Promise<Paired[]> {
  const measured: Paired[] = [];
  for (let round = 0; round <= pairs; round++) {
    measured.push(paired(await ours(round), await theirs(round)));
  }
  return measured.slice(1);
}

/** The rate per second. */
export async function rateOf(count: number, work: () => Promise<unknown>): Promise<number> {
  const startMs = performance.now();
  await work();
  return (count * 1000) / (performance.now() - startMs);
}
