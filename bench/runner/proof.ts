import { join } from "node:path";
import { readSection, writeSection } from "./marked-section.ts";
import type { RowResult } from "../support/result.ts";
import { environmentLine } from "./environment.ts";
import type { Environment } from "./environment.ts";
import { cellsOf, noteLines } from "./table.ts";
import { USER_ROWS } from "./user-rows.ts";

/** A row of the page, with the method by which it was measured. */
interface PageRow {
  readonly cells: readonly string[];
  method: string | undefined;
}

const COLUMNS = ["row", "value", "limit", "ratio", "goal", "ok"] as const;
const USER_COLUMNS = ["what", "proglog", "compared with", "its figure", "ratio"] as const;
const IN_THE_MANUAL = ["[in the manual](../docs/performance.md#figures)", "", ""] as const;

interface Measured {
  readonly environment: Environment;
  readonly rows: readonly RowResult[];
  readonly isWhole: boolean;
}

/**
 * Writes the figures of `USER_ROWS` into `docs/performance.md`. All other figures, and the goal and the method
 * of every row, go into `bench/README.md`. After a run of some rows only, the pages keep the others.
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
    const [value = "", limit = "", ratio = ""] = cellsOf(result);
    return [against === "" ? [what, value, "", "", ""] : [what, value, against, limit, ratio]];
  });
  await writeSection(file, "bench", tableLines(environment, USER_COLUMNS, table));
}

async function writeBenchPage(
  file: string,
  { environment, rows, isWhole }: Measured,
): Promise<void> {
  const page = isWhole ? new Map<string, PageRow>() : readRows(readSection(file, "bench"));
  for (const result of rows) {
    const cells = [result.row, ...cellsOf(result)];
    const isForUsers = USER_ROWS.some(({ row }) => row === result.row);
    if (isForUsers) cells.splice(1, IN_THE_MANUAL.length, ...IN_THE_MANUAL);
    page.set(result.row, { cells, method: noteLines([result])[0] });
  }
  const table = [...page.values()].map(({ cells }) => cells);
  const methods = [...page.values()].flatMap(({ method }) =>
    method === undefined ? [] : [method],
  );
  await writeSection(file, "bench", [
    ...tableLines(environment, COLUMNS, table),
    "",
    "How each row is measured:",
    "",
    ...methods.map((line) => `- ${line.trim().split("\n", 1)[0] ?? ""}`),
  ]);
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

function readRows(lines: readonly string[]): Map<string, PageRow> {
  const rows = new Map<string, PageRow>();
  for (const line of lines) {
    const cells = cellsOfLine(line);
    const [row = ""] = cells;
    const isHead = row === COLUMNS[0] || /^-+$/.test(row);
    if (cells.length === COLUMNS.length && !isHead) rows.set(row, { cells, method: undefined });
  }
  // The name of one row may begin with the name of another.
  const names = [...rows.keys()].sort((a, b) => b.length - a.length);
  for (const line of lines) {
    const name = names.find((name) => line.startsWith(`- ${name}: `));
    const row = name === undefined ? undefined : rows.get(name);
    if (row !== undefined) row.method = line.slice(2);
  }
  return rows;
}
