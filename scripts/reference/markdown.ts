export type Row = readonly string[];

/** A Markdown table. Vertical bars in cells are escaped. */
export function table(headings: Row, rows: readonly Row[]): string {
  const lines = [headings, headings.map(() => "---"), ...rows];
  return lines
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`)
    .join("\n");
}

export function code(text: string): string {
  return `\`${text}\``;
}

/** Marks flags, variables and commands as code, and escapes asterisks. */
export function prose(text: string): string {
  return text
    .replaceAll("*", "\\*")
    .replaceAll(
      /--[a-z][a-z-]*|\b(?:PROGLOG|OTEL|CONFIG|AWS)_[A-Z_]+|proglog (?:cluster set|kafka-user)/g,
      code,
    );
}

/** Long texts go into a list, because the formatter pads each cell of a table to the widest one. */
export function list(items: readonly string[]): string {
  return items.map((item) => `- ${item}`).join("\n");
}
