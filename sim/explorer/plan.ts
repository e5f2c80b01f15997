/** Samples schedules. There are millions, so the order decides what a short run covers. */
import { below, chance, type Random, seededRandom } from "../../src/base/index.ts";
import type { CallKind } from "./machine/call-gate.ts";
import { type Outcome, OUTCOMES, type Phase, PHASES, type Schedule } from "./schedule.ts";
import { snapshotOf, STATE_NAMES } from "./snapshot.ts";
import { runSolo, type Solo } from "./solo.ts";

/** A missing list selects everything. */
export interface Filter {
  readonly states?: readonly string[] | undefined;
  readonly first?: readonly string[] | undefined;
  readonly second?: readonly string[] | undefined;
  readonly outcomes?: readonly Outcome[] | undefined;
}

/** An ordered pair of operations in one starting state. */
export interface Cell extends Pick<Schedule, "state" | "first" | "second"> {
  /** Names the pair in all states of its subject. */
  readonly pair: string;
  readonly secondCallCount: number;
  /** Shared by the cells with the same state and first operation, so that together they try every point. */
  readonly points: Deck<Point>;
}

/** One way to interrupt a group of similar calls, which probably come from the same line of code. */
interface Point {
  readonly calls: Deck<number>;
  readonly phase: Phase;
  readonly outcome: Outcome;
}

const BOTH_HELD_SHARE = 0.3;
const NEEDS_SPACE = /^(create|write|durableWrite|rename|sync|syncDirectory)$/;
const CHANGES_NOTHING = /^(open|read|size|list|free|close|pause|peer)$/;

/** Deals each item once in a random order, and then starts again. */
class Deck<T> {
  readonly items: readonly T[];
  #left: T[] = [];

  constructor(items: readonly T[]) {
    this.items = items;
  }

  draw(random: Random): T {
    if (this.#left.length === 0) this.#left = [...this.items];
    return this.#left.splice(below(random, this.#left.length), 1)[0] as T;
  }
}

export async function findCells(filter: Filter): Promise<Cell[]> {
  const cells: Cell[] = [];
  const selects = (role: "first" | "second", name: string): boolean =>
    filter[role]?.includes(name) ?? true;
  for (const state of filter.states ?? STATE_NAMES) {
    const snapshot = await snapshotOf(state);
    const solos = new Map<string, Solo>();
    for (const [name, operation] of snapshot.operations) {
      if (selects("first", name) || selects("second", name)) {
        solos.set(name, await runSolo(await snapshot.open(), operation));
      }
    }
    for (const [first, solo] of solos) {
      const points = new Deck(pointsOf(solo, filter.outcomes ?? OUTCOMES));
      if (!selects("first", first) || points.items.length === 0) continue;
      for (const [second, { calls }] of solos) {
        if (!selects("second", second)) continue;
        const pair = `${snapshot.subject} ${first} + ${second}`;
        cells.push({ state, first, second, pair, points, secondCallCount: calls.length });
      }
    }
  }
  return cells;
}

/** Covers every pair once, then every cell once, and then prefers operations with many points. */
export function* sample(
  cells: readonly Cell[],
  seed: number,
  count: number,
): Generator<{ readonly cell: Cell; readonly schedule: Schedule }> {
  const random = seededRandom(seed);
  const opening = pairsFirst(cells, random);
  const weighted = cells.flatMap((cell) =>
    Array.from({ length: Math.ceil(Math.sqrt(cell.points.items.length)) }, (): Cell => cell),
  );
  for (let done = 0; done < count && cells.length > 0; done++) {
    const cell = (opening[done] ?? weighted[below(random, weighted.length)]) as Cell;
    const { state, first, second, points, secondCallCount } = cell;
    const { calls, phase, outcome } = points.draw(random);
    const call = calls.draw(random);
    const holdsBoth = secondCallCount > 0 && chance(random, BOTH_HELD_SHARE);
    const secondCall = holdsBoth ? 1 + below(random, secondCallCount) : 0;
    const rest = { secondCall, seed: below(random, 100_000) };
    yield { cell, schedule: { state, first, second, call, phase, outcome, ...rest } };
  }
}

function pairsFirst(cells: readonly Cell[], random: Random): Cell[] {
  const deck = new Deck(cells);
  const shuffled = cells.map(() => deck.draw(random));
  const onePerPair = new Map(shuffled.map((cell) => [cell.pair, cell]));
  return [...new Set([...onePerPair.values(), ...shuffled])];
}

function pointsOf({ calls }: Solo, outcomes: readonly Outcome[]): Point[] {
  const shapes = calls.map(({ text }) => text.replaceAll(/\w*\d\w*/g, ""));
  const groups = new Map<string, { readonly kind: CallKind; readonly numbers: number[] }>();
  for (const [at, { kind }] of calls.entries()) {
    const key = `${shapes[at - 1]} ${shapes[at]}`;
    groups.set(key, { kind, numbers: [...(groups.get(key)?.numbers ?? []), at + 1] });
  }
  return [...groups.values()].flatMap(({ kind, numbers }) =>
    PHASES.flatMap((phase) =>
      outcomes
        .filter((outcome) => isDistinct(kind, phase, outcome))
        .map((outcome) => ({ calls: new Deck(numbers), phase, outcome })),
    ),
  );
}

/** False if the call cannot end this way, or if the other phase has the same result. */
function isDistinct(kind: CallKind, phase: Phase, outcome: Outcome): boolean {
  if (outcome === "ENOSPC") return phase === "before" && NEEDS_SPACE.test(kind);
  if (kind === "pause") return phase === "before" && outcome !== "EIO";
  // A failed `close` still releases its descriptor.
  if (kind === "close") return phase === "after";
  return outcome === "resume" || phase === "before" || !CHANGES_NOTHING.test(kind);
}
