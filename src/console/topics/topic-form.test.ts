import assert from "node:assert/strict";
import { test } from "node:test";
import { changedSettings, formOf } from "./topic-form.ts";

const form = formOf(3, {
  "retention.ms": "5400000",
  "retention.bytes": "1025",
  "cleanup.policy": "delete",
  note: "two\nlines",
});

test("the form of a topic shows limits without rounding, and changes nothing by itself", () => {
  assert.deepEqual(
    [form.age, form.size],
    [
      { number: "90", unit: "min" },
      { number: "1025", unit: "B" },
    ],
  );
  assert.deepEqual(changedSettings(form, form), {});
});

test("the form of a topic sends only changes, and removes what was deleted", () => {
  const changed = { ...form, age: { number: "1.5", unit: "d" }, others: " owner = a=b \n" };
  assert.deepEqual(changedSettings(form, changed), {
    "retention.ms": "129600000",
    "cleanup.policy": "",
    owner: "a=b",
  });
});

test("the form of a topic refuses lines that it would have to guess", () => {
  assert.throws(() => changedSettings(form, { ...form, others: "compact" }), /name=value/);
  assert.throws(() => changedSettings(form, { ...form, others: "retention.ms=1" }), /twice/);
});
