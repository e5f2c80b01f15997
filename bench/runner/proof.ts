import { readSection, writeSection } from "../../test/support/marked-section.ts";
import type { RowResult } from "../support/result.ts";
import { environmentLine } from "./environment.ts";
import type { Environment } from "./environment.ts";
import { cellsOf, noteLines } from "./table.ts";

/** A row of the page, with the method by which it was measured. */
interface PageRow {
  readonly cells: readonly string[];
  method: string | undefined;
}

const COLUMNS = ["row", "value", "limit", "ratio", "goal", "ok"] as const;

/**
 * Writes the table of figures between two marks of a Markdown page (`docs/performance.md`). After a run of
 * some rows only, the page keeps its figures for the others.
 */
export async function writeProof(
  file: string,
  measured: {
    readonly environment: Environment;
    readonly rows: readonly RowResult[];
    readonly isWhole: boolean;
  },
): Promise<void> {
  const { environment, rows, isWhole } = measured;
  const page = isWhole ? new Map<string, PageRow>() : readRows(readSection(file, "bench"));
  for (const result of rows) {
    const cells = [result.row, ...cellsOf(result)];
    page.set(result.row, { cells, method: noteLines([result])[0] });
  }
  await writeSection(file, "bench", sectionLines(environment, [...page.values()]));
}

function sectionLines(environment: Environment, rows: readonly PageRow[]): string[] {
  const methods = rows.flatMap(({ method }) => (method === undefined ? [] : [method]));
  return [
    `Last run on: ${environmentLine(environment)}.`,
    "",
    lineOf(COLUMNS),
    lineOf(COLUMNS.map(() => "---")),
    ...rows.map(({ cells }) => lineOf(cells)),
    "",
    "How each row is measured:",
    "",
    ...methods.map((line) => `- ${line.trim().split("\n", 1)[0] ?? ""}`),
  ];
}

function lineOf(cells: readonly string[]): string {
  return `| ${cells.join(" | ")} |`;
}

function readRows(lines: readonly string[]): Map<string, PageRow> {
  const rows = new Map<string, PageRow>();
  for (const line of lines) {
    const cells = line
      .split("|")
      .slice(1, -1)
      .map((cell) => cell.trim());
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
