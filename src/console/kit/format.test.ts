import assert from "node:assert/strict";
import { test } from "node:test";

import { formatShort } from "./format.ts";

test("a rate is short, and is 0 only if nothing happens", () => {
  const rates = [0, 0.004, 0.047, 0.26, 9.96, 12_345];
  assert.deepEqual(rates.map(formatShort), ["0", "0.004", "0.05", "0.3", "10", "12.3K"]);
});
