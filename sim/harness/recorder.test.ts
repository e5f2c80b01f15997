import assert from "node:assert/strict";
import { test } from "node:test";
import { checkSequences } from "../checkers/index.ts";
import { Recorder } from "./recorder.ts";

function violationsOf(...outcomes: readonly (number | "fail" | "info")[]): number {
  const recorder = new Recorder();
  for (const [n, outcome] of outcomes.entries()) {
    recorder.append(`p#${n}`, recorder.moment(), outcome);
  }
  return checkSequences(recorder.sequencesIn([])).length;
}

test("a missing sequence is a gap, unless it had no answer and an unread offset is in its place", () => {
  assert.equal(violationsOf(5, "info", 7), 0);
  assert.equal(violationsOf(5, "info", 6), 1);
  assert.equal(violationsOf(5, "fail", 7), 1);
  assert.equal(violationsOf(5, "info", "info", 7), 1);
});
