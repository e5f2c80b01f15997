import { join } from "node:path";
import { SUBJECTS } from "../rows/index.ts";
import type { Subject } from "../rows/index.ts";
import { RELEASE } from "../support/release.ts";
import type { RowResult } from "../support/result.ts";
import { environmentLine } from "./environment.ts";
import type { Environment } from "./environment.ts";
import { readSection, writeSection } from "./marked-section.ts";
import { cellsOf, figureOf } from "./table.ts";
import { USER_ROWS, USER_TABLES } from "./user-rows.ts";
import type { UserRow } from "./user-rows.ts";

const COLUMNS = ["row", "value", "limit", "ratio"] as const;
const HEADING = "### ";

export interface SubjectResult extends RowResult {
  readonly subject: Subject;
}

interface Measured {
  readonly environment: Environment;
  readonly rows: readonly SubjectResult[];
  readonly isWhole: boolean;
}

/** The cells of each line, beginning with the column names. */
type Table = (readonly string[])[];

/**
 * Writes the figures of `USER_ROWS` into `docs/performance.md`. All other figures go into `bench/README.md`,
 * except for comparisons with the last release. A row that has failed is left out.
 * After a run of some rows only, the pages keep the others.
 */
export async function writeProof(root: string, measured: Measured): Promise<void> {
  const rows = measured.rows.filter(({ failed }) => failed === undefined);
  await writePage(
    join(root, "docs", "performance.md"),
    measured,
    Object.keys(USER_TABLES),
    (title, before) => userTable(USER_TABLES[title] ?? [], before, rows),
  );
  await writePage(join(root, "bench", "README.md"), measured, SUBJECTS, (title, before) =>
    benchTable(
      before,
      rows.filter(({ subject, row }) => subject === title && !row.endsWith(`against ${RELEASE}`)),
    ),
  );
}

async function writePage(
  file: string,
  { environment, isWhole }: Measured,
  titles: readonly string[],
  update: (title: string, before: Table) => Table,
): Promise<void> {
  const before = tablesOf(isWhole ? [] : readSection(file, "bench"));
  const lines = titles.flatMap((title) => {
    const [columns = [], ...body] = update(title, before.get(title) ?? []);
    return ["", HEADING + title, "", ...[columns, columns.map(() => "---"), ...body].map(lineOf)];
  });
  await writeSection(file, "bench", [`Last run on: ${environmentLine(environment)}.`, ...lines]);
}

/** Without the ratio: as the median of pairs, it can seem to contradict the two figures. */
function userTable(
  listed: readonly UserRow[],
  before: Table,
  results: readonly RowResult[],
): Table {
  const columns = [
    "workload",
    "proglog",
    ...new Set(listed.flatMap(({ against }) => against ?? [])),
  ];
  const body = [...new Set(listed.map(({ what }) => what))].map((what) => {
    const old = before.find(([first]) => first === what);
    const cells = new Map(before[0]?.map((column, at) => [column, old?.[at]]));
    cells.set("workload", what);
    for (const [at, { row, against }] of listed.filter((each) => each.what === what).entries()) {
      const result = results.find((each) => each.row === row);
      if (result === undefined) continue;
      const { value, valueRange, limit, limitRange, unit } = result;
      if (at === 0) cells.set("proglog", figureOf(value, valueRange, unit));
      if (against !== undefined) cells.set(against, figureOf(limit, limitRange, unit));
    }
    return columns.map((column) => cells.get(column) ?? "");
  });
  return [columns, ...body];
}

function benchTable(before: Table, results: readonly RowResult[]): Table {
  const measured = results.map((result) => [result.row, ...cellsOf(result)]);
  const byName = new Map([...before.slice(1), ...measured].map((cells) => [cells[0], cells]));
  for (const { row } of USER_ROWS) byName.delete(row);
  return [COLUMNS, ...byName.values()];
}

function tablesOf(lines: readonly string[]): Map<string, Table> {
  const tables = new Map<string, Table>();
  let table: Table = [];
  for (const line of lines) {
    if (line.startsWith(HEADING)) {
      table = [];
      tables.set(line.slice(HEADING.length), table);
    } else if (line.startsWith("|") && !line.startsWith("| --")) {
      table.push(cellsOfLine(line));
    }
  }
  return tables;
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
