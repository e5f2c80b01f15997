import type { RowResult } from "../support/result.ts";

const COLUMNS = [
  { title: "row", width: 58 },
  { title: "value", width: 13 },
  { title: "unit", width: 11 },
  { title: "limit", width: 13 },
  { title: "ratio", width: 8 },
  { title: "goal", width: 12 },
  { title: "ok", width: 6 },
] as const;

export function tableHead(): string {
  const titles = COLUMNS.map(({ title, width }) => title.padEnd(width));
  return `${titles.join(" ")}\n${COLUMNS.map(({ width }) => "-".repeat(width)).join(" ")}`;
}

export function tableLine(result: RowResult): string {
  const { row, value, unit, limit, ratio, goal } = result;
  const cells = [
    row,
    value === null ? "-" : number(value),
    unit,
    limit === null ? "-" : number(limit),
    ratio === null ? "-" : `${number(ratio)}x`,
    goal,
    verdict(result),
  ];
  return COLUMNS.map(({ width }, at) => (cells[at] ?? "").padEnd(width))
    .join(" ")
    .trimEnd();
}

/** Notes below the table: how a row was measured, or why it was not. */
export function noteLines(results: readonly RowResult[]): string[] {
  return results.flatMap(({ row, note, skipped, failed }) => {
    const said = failed ?? skipped ?? note;
    if (said === undefined) return [];
    const how = failed === undefined ? (skipped === undefined ? "" : "skipped: ") : "failed: ";
    return [`  ${row}: ${how}${said}`];
  });
}

/** The text of all columns except the first. */
export function cellsOf(result: RowResult): string[] {
  const { value, unit, limit, ratio, goal } = result;
  return [
    value === null ? "-" : `${number(value)} ${unit}`,
    limit === null ? "-" : `${number(limit)} ${unit}`,
    ratio === null ? "-" : `${number(ratio)}x`,
    goal,
    verdict(result),
  ];
}

function verdict({ ok, skipped, failed }: RowResult): string {
  if (failed !== undefined) return "failed";
  if (skipped !== undefined) return "skip";
  if (ok === null) return "-";
  return ok ? "yes" : "no";
}

/** Three significant digits, because more are not reproducible. */
function number(value: number): string {
  const digits =
    Math.abs(value) >= 1000 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 3 };
  return value.toLocaleString("en-US", digits);
}
