import { readFileSync, writeFileSync } from "node:fs";
import { format, resolveConfig } from "prettier";

/** The lines between two marks of a Markdown page; empty if the marks are missing. */
export function readSection(file: string, name: string): string[] {
  const text = readOrEmpty(file);
  const begin = `<!-- ${name}: begin -->`;
  const from = text.indexOf(begin);
  const to = text.indexOf(`<!-- ${name}: end -->`);
  return from >= 0 && to > from
    ? text
        .slice(from + begin.length, to)
        .trim()
        .split("\n")
    : [];
}

/**
 * Replaces the lines between two marks of a Markdown page. If the marks are missing, adds them at
 * the end.
 */
export async function writeSection(
  file: string,
  name: string,
  lines: readonly string[],
): Promise<void> {
  const begin = `<!-- ${name}: begin -->`;
  const end = `<!-- ${name}: end -->`;
  const before = readOrEmpty(file);
  const section = [begin, "", ...lines, "", end].join("\n");
  const from = before.indexOf(begin);
  const to = before.indexOf(end);
  const after =
    from >= 0 && to > from
      ? before.slice(0, from) + section + before.slice(to + end.length)
      : `${before === "" ? "" : `${before.trimEnd()}\n\n`}${section}\n`;
  const style = await resolveConfig(file);
  writeFileSync(file, await format(after, { ...style, parser: "markdown" }));
}

function readOrEmpty(file: string): string {
  try {
    return readFileSync(file, "utf8");
  } catch {
    return "";
  }
}
