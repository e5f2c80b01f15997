import type { Bug, Finder } from "./bug.ts";

/** The table of `docs/internals/planted-bugs.md`: a row for each folder of `src/`, with its first bug. */
export function bugTable(bugs: readonly Bug[]): string {
  const folderOf = ({ file }: Bug): string => file.split("/", 2).join("/");
  const rows = [...new Set(bugs.map(folderOf))].sort().map((folder) => {
    const own = bugs.filter((bug) => folderOf(bug) === folder);
    const bySeed = own.filter(({ foundBy }) => foundBy.by === "sim").length;
    return `| \`${folder}\` | ${bySeed} | ${own.length - bySeed} | ${own[0]?.why ?? ""} |`;
  });
  const head = "| bugs in | found by a seed | by a script | for example |";
  return [head, "| --- | --- | --- | --- |", ...rows].join("\n");
}

/** A line of `--list-bugs`. */
export function bugLine({ name, file, why, foundBy }: Bug): string {
  return `${name} (${file}): ${why}; found by ${finderText(foundBy)} (${foundBy.rule})`;
}

function finderText(finder: Finder): string {
  if (finder.by === "scenario") return `the scenario ${finder.name}`;
  return `seed ${finder.seed} of ${finder.subject}`;
}
