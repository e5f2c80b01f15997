import { parseArgs } from "node:util";
import { ROWS } from "../rows/index.ts";
import type { RowName } from "../rows/index.ts";
import type { RowOptions } from "../support/row.ts";

export interface BenchOptions extends RowOptions {
  readonly rows: readonly RowName[];
  readonly jsonFile: string | undefined;
  /** Replace the measured rows in the pages with figures. */
  readonly proof: boolean;
}

export const USAGE: string = `Measures proglog against the limits of this machine, and prints one table.

  npm run bench -- [options]

  --rows a,b        only these rows (see below)
  --quick           less of everything, for a first look
  --full            also what takes 10 GB of disk
  --check           compare every record with what was sent
  --loop-time       of background-replay, only the event loop's time
  --json FILE       the table as JSON, too
  --proof           update these rows in docs/performance.md and bench/README.md
  --profile DIR     CPU profiles of every process that is measured
  --help

Rows:
${Object.entries(ROWS)
  .map(([name, { title }]) => `  ${name.padEnd(21)} ${title}`)
  .join("\n")}
`;

export class UsageError extends Error {}

/** Undefined if help was requested. */
export function parseOptions(args: readonly string[]): BenchOptions | undefined {
  const { values } = parsed(args);
  if (values.help === true) return undefined;
  return {
    rows: rowNames(values.rows),
    quick: values.quick ?? false,
    full: values.full ?? false,
    check: values.check ?? false,
    loopTime: values["loop-time"] ?? false,
    jsonFile: values.json,
    proof: values.proof ?? false,
    profileDirectory: values.profile,
  };
}

function parsed(args: readonly string[]) {
  try {
    return parseArgs({
      args: [...args],
      options: {
        rows: { type: "string" },
        quick: { type: "boolean" },
        full: { type: "boolean" },
        check: { type: "boolean" },
        "loop-time": { type: "boolean" },
        json: { type: "string" },
        proof: { type: "boolean" },
        profile: { type: "string" },
        help: { type: "boolean", short: "h" },
      },
    });
  } catch (error) {
    throw new UsageError(error instanceof Error ? error.message : String(error));
  }
}

function rowNames(list: string | undefined): RowName[] {
  const all = Object.keys(ROWS) as RowName[];
  if (list === undefined) return all;
  const wanted = list.split(",").map((name) => name.trim());
  for (const name of wanted) {
    if (Object.hasOwn(ROWS, name)) continue;
    throw new UsageError(`there is no row "${name}"; there are ${all.join(", ")}`);
  }
  return all.filter((name) => wanted.includes(name));
}
