/** The damage matrix: each kind of file of each kind of segment, with each kind of damage, on one server and on three. */
import { describe, test } from "node:test";
import { Cell, type Damage, type Finder, type Harm } from "./cell.ts";
import { type History, historyOf, type Place } from "./history.ts";
import type { Shape } from "./site.ts";

const HARMS: readonly Harm[] = ["a flipped bit", "truncated", "missing"];
const SIDE_HARMS: readonly Harm[] = ["a flipped bit in its head", ...HARMS];
/** In a sorted file, these cost at most one entry. */
const CONTAINED_HARMS: readonly Harm[] = [
  "a flipped bit",
  "a flipped bit in a run",
  "a flipped bit in a range fence",
  "a flipped bit in a directory",
  "a flipped bit in a skeleton",
  "its last fence cut off",
];
/** These cost many entries, so their cells have another copy. `test/log/damaged-layouts` has them without one. */
const WIDE_HARMS: readonly Harm[] = [
  "a zeroed first block",
  "a zeroed block in a run",
  "truncated",
  "cut inside a run",
];
const INDEXES = ["index", "time", "parts"] as const;

function cross(
  files: readonly Damage["file"][],
  places: readonly Place[],
  harms: readonly Harm[] = HARMS,
): Damage[] {
  return files.flatMap((file) =>
    places.flatMap((place) => harms.map((harm) => ({ file, place, harm }))),
  );
}

const LOCAL: readonly Damage[] = [
  ...cross(["log"], ["first", "before a sparse one", "sparse", "plain"]),
  ...cross(["log"], ["first", "plain"], ["a flipped bit in a deleted record"]),
  ...cross(INDEXES, ["sparse", "plain"]),
  ...cross(["side"], ["first", "sparse", "after a sparse one", "plain", "active"], SIDE_HARMS),
];

const TIERED: readonly Damage[] = [
  ...cross(["log"], ["last closed"]),
  ...cross([...INDEXES, "kept", "newest"], ["sparse", "plain"]),
  ...cross(["side"], ["first", "sparse", "after a sparse one", "plain", "last closed"], SIDE_HARMS),
  ...cross(["cold.list"], ["plain"]),
  // Each start checks or rewrites these two.
  ...cross(["cold.list", "kept"], ["plain"]).map(at("while running")),
];

const ACTIVE: readonly Damage[] = [
  ...cross(["log", ...INDEXES], ["active"]),
  ...cross(["log"], ["active"]).map(at("after a crash")),
  ...cross(["side"], ["active"], SIDE_HARMS).map(at("after a crash")),
];

function at(when: NonNullable<Damage["when"]>): (damage: Damage) => Damage {
  return (damage) => ({ ...damage, when });
}

function findersOf(damage: Damage): Finder[] {
  if (damage.when === "while running") return ["scrub"];
  // The scrub checks the entries and indexes of a segment only after it is sealed.
  return ACTIVE.includes(damage) ? ["readers"] : ["readers", "scrub"];
}

function describeCells(shape: Shape, damages: readonly Damage[]): void {
  const { servers, isTiered, isSorted } = shape;
  const place = `${servers === 1 ? "one server" : "three servers"}, ${isTiered ? "tiered" : "local"}`;
  const title = isSorted ? `${place}, sorted` : place;
  describe("the damage matrix", () => {
    let built: Promise<History> | undefined;
    const history = (): Promise<History> => (built ??= historyOf(shape));
    test(`${title}: no damage`, async () => new Cell(await history()).run("readers"));
    for (const damage of damages) {
      const { file, harm, when } = damage;
      const name = file === "cold.list" ? file : `.${file} (${damage.place})`;
      const how = when === undefined ? harm : `${harm} ${when}`;
      for (const finder of findersOf(damage)) {
        test(`${title}: ${name}, ${how}, found by ${finder}`, async () =>
          new Cell(await history(), damage).run(finder));
      }
    }
  });
}

for (const servers of [1, 3] as const) {
  for (const isTiered of [false, true]) {
    describeCells({ servers, isTiered, isSorted: false }, [
      ...(isTiered ? TIERED : LOCAL),
      ...ACTIVE,
    ]);
  }
}

describeCells({ servers: 1, isTiered: false, isSorted: true }, [
  ...cross(["log"], ["plain"], [...CONTAINED_HARMS, "missing"]),
  ...cross(["parts"], ["plain"], ["a flipped bit"]),
]);
describeCells({ servers: 3, isTiered: false, isSorted: true }, [
  ...cross(["log"], ["plain"], [...CONTAINED_HARMS, ...WIDE_HARMS]),
  ...cross(
    ["log"],
    ["sparse"],
    ["a flipped bit in a run", "a flipped bit in a skeleton", "cut inside a run"],
  ),
]);
describeCells({ servers: 1, isTiered: true, isSorted: true }, [
  ...cross(
    ["log"],
    ["last closed"],
    ["a flipped bit in a run", "a flipped bit in a skeleton", ...WIDE_HARMS],
  ),
  ...cross(["parts"], ["plain"], ["a flipped bit"]),
]);
