import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { assemble, ASSEMBLED_FILE } from "../../scripts/assemble.ts";

test("the WebAssembly that ships is what its source assembles to", async () => {
  const remedy = "run: node --import tsx scripts/assemble.ts";
  assert.equal(readFileSync(ASSEMBLED_FILE, "utf8"), await assemble(), remedy);
});
