import { argv } from "node:process";
import { ROWS } from "../rows/index.ts";
import type { RowName } from "../rows/index.ts";
import { failed } from "../support/result.ts";
import type { RowResult } from "../support/result.ts";
import type { RowContext } from "../support/row.ts";

/**
 * Runs one row in its own process, so that rows do not affect each other through the heap, compiled
 * code or open handles.
 */
const name = argv[2] as RowName;
const context = JSON.parse(argv[3] ?? "{}") as RowContext;

async function results(): Promise<readonly RowResult[]> {
  try {
    const { row } = await ROWS[name].load();
    return await row.run(context);
  } catch (error) {
    return [failed(name, error instanceof Error ? (error.stack ?? error.message) : String(error))];
  }
}

process.on("disconnect", () => process.exit(1));
process.send?.(await results(), () => process.exit(0));
