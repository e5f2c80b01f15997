/**
 * Records what finds the planted bugs, after a change of the code or of the bugs:
 *
 *     npx tsx sim/bugs/record.ts                searches for bugs without a finder that still finds them
 *     npx tsx sim/bugs/record.ts --seconds 60   processor time for each search; the default is 20
 *     npx tsx sim/bugs/record.ts double-vote    only these bugs; the others keep their finders
 *
 * Writes `found-by.ts` and the table in `docs/internals/planted-bugs.md`. Exits with 1 if a bug was not found.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { format, resolveConfig } from "prettier";
import type { Bug, Finder, Mistake } from "./bug.ts";
import { FOUND_BY } from "./found-by.ts";
import { MISTAKES } from "./index.ts";
import { sweep } from "./sweep.ts";
import { bugTable } from "./table.ts";
import { findAgain, plant } from "./workshop.ts";

const PAGE = join(import.meta.dirname, "../../docs/internals/planted-bugs.md");
const TABLE = /\| bugs in [^]*?\n(?=\n|$)/;

async function finderOf(mistake: Mistake, cpuSecondsMax: number): Promise<Finder | undefined> {
  const known = FOUND_BY[mistake.name];
  // A later seed replaces the recorded one, so that the test needs one run for each bug.
  const again = known && (await findAgain(await plant(mistake), known));
  if (again !== undefined) return again;
  const found = await sweep(mistake, cpuSecondsMax);
  if (found === undefined) {
    process.stdout.write(`${mistake.name}: not found\n`);
    return undefined;
  }
  const seconds = found.cpuSeconds.toFixed(1);
  process.stdout.write(`${mistake.name}: ${found.rule} after ${found.runs} runs, ${seconds} s\n`);
  return found.finder;
}

async function write(path: string, text: string): Promise<void> {
  const options = await resolveConfig(path);
  writeFileSync(path, await format(text, { ...options, filepath: path }));
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { seconds: { type: "string", default: "20" } },
});
const isMeant = (name: string): boolean => positionals.length === 0 || positionals.includes(name);
const bugs: Bug[] = [];
for (const mistake of MISTAKES) {
  const foundBy = isMeant(mistake.name)
    ? await finderOf(mistake, Number(values.seconds))
    : FOUND_BY[mistake.name];
  if (foundBy !== undefined) bugs.push({ ...mistake, foundBy });
}
const here = join(import.meta.dirname, "found-by.ts");
const head = readFileSync(here, "utf8").replace(/= \{[^]*$/, "= ");
const known = Object.fromEntries(bugs.map(({ name, foundBy }) => [name, foundBy]));
await write(here, `${head}${JSON.stringify(known)};\n`);
await write(
  PAGE,
  readFileSync(PAGE, "utf8").replace(TABLE, () => `${bugTable(bugs)}\n`),
);
process.exit(bugs.length === MISTAKES.length ? 0 : 1);
