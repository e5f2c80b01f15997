/**
 * Records what finds the planted bugs, after a change of the code or of the bugs:
 *
 *     npx tsx sim/bugs/record.ts                searches for bugs without a finder that still finds them
 *     npx tsx sim/bugs/record.ts --seconds 60   processor time for each search; the default is 20
 *     npx tsx sim/bugs/record.ts double-vote    only these bugs; the others keep their finders
 *
 * A bug keeps its recorded rule. With `--any-rule`, the search accepts another one: check that the
 * bug's effect explains it.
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
import { findAgain } from "./workshop.ts";

const PAGE = join(import.meta.dirname, "../../docs/internals/planted-bugs.md");
const TABLE = /\| bugs in [^]*?\n(?=\n|$)/;

async function finderOf(
  mistake: Mistake,
  cpuSecondsMax: number,
  acceptsAnyRule: boolean,
): Promise<Finder | undefined> {
  const known = FOUND_BY[mistake.name];
  // A later seed replaces the recorded one, so that the test needs one run for each bug.
  const again = known && (await findAgain({ ...mistake, foundBy: known }));
  if (again?.finder !== undefined) return again.finder;
  const found = await sweep(mistake, cpuSecondsMax, acceptsAnyRule ? undefined : known?.rule);
  if (found === undefined) {
    const other = again?.others[0];
    const instead =
      other === undefined ? "" : `; its finder reports ${other.rule}: ${other.message}`;
    process.stdout.write(`${mistake.name}: not found${instead}\n`);
    process.exitCode = 1;
    // Without its entry, the next search would accept any rule.
    return known;
  }
  const { finder, runs, cpuSeconds } = found;
  process.stdout.write(
    `${mistake.name}: ${finder.rule} after ${runs} runs, ${cpuSeconds.toFixed(1)} s\n`,
  );
  return finder;
}

function entryOf({ name, foundBy }: Bug): string {
  const fields = Object.entries(foundBy).map(([key, value]) => `${key}: ${JSON.stringify(value)}`);
  return `  "${name}": { ${fields.join(", ")} },\n`;
}

async function write(path: string, text: string): Promise<void> {
  const options = await resolveConfig(path);
  writeFileSync(path, await format(text, { ...options, filepath: path }));
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    seconds: { type: "string", default: "20" },
    "any-rule": { type: "boolean", default: false },
  },
});
const unknown = positionals.find((name) => !MISTAKES.some((mistake) => mistake.name === name));
if (unknown !== undefined) throw new Error(`there is no planted bug "${unknown}"`);
const isMeant = (name: string): boolean => positionals.length === 0 || positionals.includes(name);
const bugs: Bug[] = [];
for (const mistake of MISTAKES) {
  const foundBy = isMeant(mistake.name)
    ? await finderOf(mistake, Number(values.seconds), values["any-rule"])
    : FOUND_BY[mistake.name];
  if (foundBy !== undefined) bugs.push({ ...mistake, foundBy });
}
const here = join(import.meta.dirname, "found-by.ts");
const head = readFileSync(here, "utf8").replace(/= \{[^]*$/, "= ");
await write(here, `${head}{\n${bugs.map(entryOf).join("")}};\n`);
await write(
  PAGE,
  readFileSync(PAGE, "utf8").replace(TABLE, () => `${bugTable(bugs)}\n`),
);
process.exit();
