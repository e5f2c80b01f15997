import assert from "node:assert/strict";
import { test } from "node:test";
import { counted } from "./bulk-rules.ts";
import { type Model, WAITING } from "./model.ts";
import { reset } from "./rules.ts";

const key = { ...WAITING, letter: 0, isLetterGone: true };
const redriven: Model = [
  { serial: 1, partition: 0, stage: "appended", offset: 0, index: 1, in: { key, none: WAITING } },
];

function after(model: Model, waiting: number): Model | undefined {
  return counted(model, "key", { waiting, delayed: 0, active: 0, retrying: 0, dead: 0 })[0];
}

for (const [how, offset, exact] of [
  ["replays", 0, 1],
  ["skips", 1, 0],
] as const) {
  test(`a redriven job whose letter is gone may count after a reset that ${how} its record`, () => {
    const model = reset(redriven, "key", 0, offset);
    assert.ok(after(model, exact + 1));
    assert.equal(after(model, exact + 2), undefined);
    const settled = after(model, exact) ?? assert.fail("the exact count is rejected");
    assert.equal(after(settled, exact + 1), undefined);
    const uncounted = reset(after(redriven, 0) as Model, "key", 0, offset);
    assert.equal(after(uncounted, exact + 1), undefined);
  });
}
