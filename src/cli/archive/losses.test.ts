import assert from "node:assert/strict";
import { test } from "node:test";
import { lossLines } from "./losses.ts";

test("the records of a partly readable pack are not called lost", () => {
  const range = { topic: "orders", partition: 0, from: 5, to: 9, isInternal: false };
  const ranges = [{ ...range, kind: "lost" as const }];
  const report = { lostPacks: ["packs/1"], frozenPacks: [], ranges };
  assert.match([...lossLines(report)].join("\n"), /offsets 5 to 8 are lost/);
  const text = [...lossLines({ ...report, isUpperBound: true })].join("\n");
  assert.match(text, /offsets 5 to 8 may be lost.*proglog archive give-up/s);
});
