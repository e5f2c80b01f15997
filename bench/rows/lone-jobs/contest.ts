/** What the rows of single jobs share: systems that take turns, and a line for each comparison. */
import { PeerAbsent } from "../../peers/programs.ts";
import { WORKER_CONCURRENCY } from "../../peers/queues/lone-loads.ts";
import { Side } from "../../peers/queues/side.ts";
import type { SystemName } from "../../peers/queues/systems.ts";
import { RELEASE } from "../../support/release.ts";
import { type Goal, ratedAgainst, type RowResult, skipped, told } from "../../support/result.ts";
import type { RowContext } from "../../support/row.ts";
import { mediansOf, paired } from "../../support/statistics.ts";

/** This checkout comes first. */
export const CONTENDERS: readonly { readonly system: SystemName; readonly name: string }[] = [
  { system: "proglog-queue", name: "this checkout" },
  { system: "proglog-release", name: RELEASE },
  { system: "BullMQ", name: "BullMQ with fsync" },
  { system: "BullMQ-defaults", name: "BullMQ without fsync" },
  { system: "proglog-cluster", name: "three servers" },
];

/** The queue of `startWorkers`. */
export const WORKED_QUEUE = "worked";

/** For each of `CONTENDERS`, one value per round. */
export type Rounds<Value> = readonly (readonly Value[])[];

/** Starts `CONTENDERS` for `work`. If a program is missing, the result is one skipped line with the name `row`. */
export async function withSides(
  { directory }: RowContext,
  row: string,
  work: (sides: readonly Side[]) => Promise<RowResult[]>,
  wrapperOf?: (at: number) => readonly string[],
): Promise<RowResult[]> {
  const sides: Side[] = [];
  try {
    for (const [at, { system }] of CONTENDERS.entries()) {
      sides.push(await Side.start(system, directory, wrapperOf?.(at)));
    }
    return await work(sides);
  } catch (error) {
    if (!(error instanceof PeerAbsent)) throw error;
    return [skipped({ row, unit: "-" }, "-", error.message)];
  } finally {
    await Promise.all(sides.map((side) => side[Symbol.asyncDispose]()));
  }
}

/** Gives each side a worker that waits for jobs. */
export async function startWorkers(sides: readonly Side[]): Promise<void> {
  for (const side of sides) await side.lone(WORKED_QUEUE, "startWorker", WORKER_CONCURRENCY);
}

/** Each round starts with another side, so that none always follows the same one. */
export async function inTurns<Value>(
  sides: readonly Side[],
  rounds: number,
  measure: (side: Side, round: number) => Promise<Value>,
): Promise<Rounds<Value>> {
  const values = sides.map((): Value[] => []);
  for (let round = 0; round < rounds; round++) {
    for (let turn = 0; turn < sides.length; turn++) {
      const at = (round + turn) % sides.length;
      values[at]?.push(await measure(sides[at] as Side, round));
    }
  }
  return values;
}

export function figuresOf<Value>(
  rounds: Rounds<Value>,
  figureOf: (value: Value) => number,
): Rounds<number> {
  return rounds.map((values) => values.map(figureOf));
}

/** Compares this checkout with each other side. `goal` applies to the release, and `note` follows that line. */
export function comparisons(
  { row, unit, note }: { readonly row: string; readonly unit: string; readonly note?: string },
  [ours = [], ...others]: Rounds<number>,
  goal?: Goal,
): RowResult[] {
  return others.map((theirs, at) => {
    const measured = mediansOf(ours.map((value, round) => paired(value, theirs[round] ?? NaN)));
    const isRelease = at === 0;
    const named = {
      row: `${row}, against ${CONTENDERS[at + 1]?.name}`,
      unit,
      ...(isRelease && note !== undefined && { note }),
    };
    if (isRelease && goal !== undefined) return ratedAgainst(named, measured, goal);
    return { ...told(named, measured.value), ...measured };
  });
}
