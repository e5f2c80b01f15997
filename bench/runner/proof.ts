import { join } from "node:path";
import { readSection, writeSection } from "./marked-section.ts";
import type { RowResult } from "../support/result.ts";
import { environmentLine } from "./environment.ts";
import type { Environment } from "./environment.ts";
import { cellsOf } from "./table.ts";
import { USER_ROWS } from "./user-rows.ts";

const COLUMNS = ["row", "value", "limit", "ratio", "goal", "ok"] as const;
/** Without the ratio: as the median of pairs, it can seem to contradict the two figures. */
const USER_COLUMNS = ["what", "proglog", "compared with", "its figure"] as const;

interface Measured {
  readonly environment: Environment;
  readonly rows: readonly RowResult[];
  readonly isWhole: boolean;
}

/**
 * Writes the figures of `USER_ROWS` into `docs/performance.md`. All other figures go into `bench/README.md`.
 * After a run of some rows only, the pages keep the others.
 */
export async function writeProof(root: string, measured: Measured): Promise<void> {
  await writeUserPage(join(root, "docs", "performance.md"), measured);
  await writeBenchPage(join(root, "bench", "README.md"), measured);
}

async function writeUserPage(
  file: string,
  { environment, rows, isWhole }: Measured,
): Promise<void> {
  const before = isWhole ? [] : readSection(file, "bench").map(cellsOfLine);
  const table = USER_ROWS.flatMap(({ row, what, against }) => {
    const result = rows.find((result) => result.row === row);
    if (result === undefined) return before.filter((old) => old[0] === what && old[2] === against);
    const [value = "", limit = ""] = cellsOf(result);
    return [[what, value, against, against === "" ? "" : limit]];
  });
  const once = table.map((cells, at) =>
    cells[0] === table[at - 1]?.[0] ? cells.with(1, "as above") : cells,
  );
  await writeSection(file, "bench", tableLines(environment, USER_COLUMNS, once));
}

async function writeBenchPage(
  file: string,
  { environment, rows, isWhole }: Measured,
): Promise<void> {
  // The first two lines of a table are its head.
  const before = readSection(file, "bench")
    .filter((line) => line.startsWith("|"))
    .slice(2)
    .map(cellsOfLine);
  const measured = rows.map((result) => [result.row, ...cellsOf(result)]);
  const byName = new Map(
    [...(isWhole ? [] : before), ...measured].map((cells) => [cells[0], cells]),
  );
  for (const { row } of USER_ROWS) byName.delete(row);
  await writeSection(file, "bench", tableLines(environment, COLUMNS, [...byName.values()]));
}

function tableLines(
  environment: Environment,
  columns: readonly string[],
  rows: readonly (readonly string[])[],
): string[] {
  const table = [columns, columns.map(() => "---"), ...rows];
  return [`Last run on: ${environmentLine(environment)}.`, "", ...table.map(lineOf)];
}

function cellsOfLine(line: string): string[] {
  return line
    .split("|")
    .slice(1, -1)
    .map((cell) => cell.trim());
}

function lineOf(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}
