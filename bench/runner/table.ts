import type { RowResult } from "../support/result.ts";
import type { Range } from "../support/statistics.ts";

const COLUMNS = [
  { title: "row", width: 58 },
  { title: "value", width: 17 },
  { title: "unit", width: 11 },
  { title: "limit", width: 17 },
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
    figureOf(value, result.valueRange),
    unit,
    figureOf(limit, result.limitRange),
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

/** The value, the limit and the ratio, as `bench/README.md` shows them. */
export function cellsOf(result: RowResult): string[] {
  const { value, unit, limit, ratio } = result;
  return [
    figureOf(value, result.valueRange, unit),
    figureOf(limit, result.limitRange),
    ratio === null ? "-" : `${number(ratio)}x`,
  ];
}

/** For example "170 MB/s (150–181)". */
export function figureOf(figure: number | null, range: Range | undefined, unit?: string): string {
  if (figure === null) return "-";
  const text = unit === undefined ? number(figure) : `${number(figure)} ${unit}`;
  return range === undefined ? text : `${text} (${number(range.min)}–${number(range.max)})`;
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
