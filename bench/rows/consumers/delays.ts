import { PeerAbsent } from "../../peers/programs.ts";
import { CONCURRENCY, KEYS } from "../../peers/queues/loads.ts";
import { Side } from "../../peers/queues/side.ts";
import { type Goal, ratedAgainst, type RowResult, skipped } from "../../support/result.ts";
import type { Row, RowContext } from "../../support/row.ts";
import { inPairs, percentile } from "../../support/statistics.ts";

const UNIT = "records/s";
const PAIRS = 3;
const DUE_PER_SECOND = 100;

/** Delayed records, against the delayed jobs of BullMQ and pg-boss. */
async function run({ directory, quick }: RowContext): Promise<RowResult[]> {
  const records = quick ? 2_000 : 20_000;
  await using ours = await Side.start("proglog", directory);
  // Our client makes one call for many records, so V8 would not compile its code within the first round.
  await ours.delayed("schedule", { loops: 4, calls: records });
  await ours.backlog("warm-up", { records, keys: KEYS }, { concurrency: 4, seconds: 15 }).run(true);
  const results: RowResult[] = [];
  for (const [name, bound] of [
    ["pg-boss", 5],
    ["BullMQ", 1],
  ] as const) {
    const row = `schedule, ${CONCURRENCY} loops, against ${name}`;
    try {
      await using theirs = await Side.start(name, directory);
      const note = `one call for each record, ${records / 2} a round, for proglog after small calls as a further warm-up; both sides fsync before they answer`;
      const measured = await paired(ours, theirs, (side) =>
        side.delayed("schedule", { loops: CONCURRENCY, calls: records / 2 }),
      );
      results.push(ratedAgainst({ row, unit: UNIT, note }, measured, { is: ">=", bound }));
      if (name === "BullMQ") {
        results.push(...(await releases(ours, theirs, records, quick ? 10 : 50)));
      }
    } catch (error) {
      if (!(error instanceof PeerAbsent)) throw error;
      results.push(skipped({ row, unit: UNIT }, `>= ${bound}x`, error.message));
    }
  }
  return results;
}

async function releases(
  ours: Side,
  theirs: Side,
  records: number,
  among: number,
): Promise<RowResult[]> {
  const pending = records * among;
  const resultOf = (
    what: string,
    unit: string,
    note: string,
    measured: Measured,
    goal: Goal,
  ): RowResult => ratedAgainst({ row: `${what}, against BullMQ`, unit, note }, measured, goal);
  for (const side of [ours, theirs]) await side.delayed("park", pending / 10);
  const inOrder = await paired(ours, theirs, (side) =>
    side.delayed("release", { records, among: 1 }),
  );
  const value = await ours.delayed("release", { records, among });
  const limit = await theirs.delayed("release", { records, among });
  const late = await paired(ours, theirs, async (side) =>
    percentile(await side.delayed("lateness", { perSecond: DUE_PER_SECOND, seconds: 3 }), 0.99),
  );
  const wave = `${records} records are due within 100 ms; from then until the last one has reached one of ${CONCURRENCY} handlers`;
  return [
    resultOf("release, in append order", UNIT, wave, inOrder, { is: ">=", bound: 2 }),
    resultOf(
      "release, scattered",
      UNIT,
      `${wave}; in random order among ${pending}, of which a script copies those that stay pending in Redis; one pair`,
      { value, limit, ratio: value / limit },
      { is: ">=", bound: 0.5 },
    ),
    resultOf(
      "lateness of delayed records, p99",
      "ms",
      `from the due time to the handler; ${DUE_PER_SECOND} records/s with a delay of a second, and ${pending} pending`,
      late,
      { is: "<=", bound: 2 },
    ),
  ];
}

type Measured = Parameters<typeof ratedAgainst>[1];

function paired(
  ours: Side,
  theirs: Side,
  measure: (side: Side) => Promise<number>,
): Promise<Measured> {
  return inPairs(
    PAIRS,
    () => measure(ours),
    () => measure(theirs),
  );
}

export const row: Row = { run };
