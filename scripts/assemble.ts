/**
 * Assembles the WebAssembly of the checksums into a source file, so that a build needs no assembler and
 * a web page no further file. `test/repository/webassembly.test.ts` checks that it is up to date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import loadWabt from "wabt";

const FOLDER = join(import.meta.dirname, "../src/base/checksums");
const SOURCE = "fold.wat";
export const ASSEMBLED_FILE: string = join(FOLDER, "fold-code.ts");

/** The text that `ASSEMBLED_FILE` must have. */
export async function assemble(): Promise<string> {
  const wabt = await loadWabt();
  const module = wabt.parseWat(SOURCE, readFileSync(join(FOLDER, SOURCE), "utf8"));
  module.validate();
  const code = Buffer.from(module.toBinary({}).buffer).toString("base64");
  module.destroy();
  return (
    `/** \`${SOURCE}\` in base64. Written by \`scripts/assemble.ts\`: do not edit. */\n` +
    `export const FOLD_CODE =\n  "${code}";\n`
  );
}

if (process.argv[1] === import.meta.filename) writeFileSync(ASSEMBLED_FILE, await assemble());
