import { printable } from "#base";

/** A longer cell does not widen its column: one long name would pad every row. */
const COLUMN_CHARS_MAX = 250;

/** Formats rows as aligned columns. Columns with only numbers below the heading are aligned right. */
export function table(cells: readonly (readonly string[])[]): string {
  const rows = cells.map((row) => row.map(printable));
  const columns = rows[0]?.length ?? 0;
  const widths = Array.from({ length: columns }, (_, column) =>
    rows.reduce((width, row) => {
      const length = row[column]?.length ?? 0;
      return length > COLUMN_CHARS_MAX ? width : Math.max(width, length);
    }, 0),
  );
  const isNumeric = widths.map((_, column) =>
    rows.slice(1).every((row) => /^[\d.,]+$/.test(row[column] ?? "")),
  );
  const lines = rows.map((row) =>
    row.map((cell, column) => {
      const width = widths[column] ?? 0;
      return (isNumeric[column] ?? false) ? cell.padStart(width) : cell.padEnd(width);
    }),
  );
  return lines.map((line) => line.join("  ").trimEnd()).join("\n");
}

/** A table with one row per server. If any server has a rack, a last column shows the racks. */
export function serverTable<Server extends { readonly rack?: string }>(
  headings: readonly string[],
  servers: readonly Server[],
  row: (server: Server) => readonly string[],
): string {
  const hasRacks = servers.some(({ rack }) => rack !== undefined);
  if (!hasRacks) return table([headings, ...servers.map(row)]);
  const rows = servers.map((server) => [...row(server), server.rack ?? "-"]);
  return table([[...headings, "rack"], ...rows]);
}
