import assert from "node:assert/strict";
import { test } from "node:test";
import { fromJson, toJson } from "./json.ts";

const RESULT = { id: 'a"', atMs: 0, duplicate: false };
const RESULT_JSON = '{"id":"a\\"","at_ms":0,"duplicate":false}';

test("members and the items of lists are separated by commas, and zeros are written", () => {
  for (const length of [0, 1, 3]) {
    const results = Array.from({ length }, () => RESULT);
    const items = results.map(() => RESULT_JSON).join();
    assert.equal(toJson("ScheduleResponse", { results }), `{"results":[${items}]}`);
  }
  assert.equal(toJson("ScheduleResult", { duplicate: true }), '{"duplicate":true}');
});

test("an answer can lack the scalars of later versions, and can have unknown fields", () => {
  const answer = fromJson("ScheduleResponse", { results: [{ id: 'a"', later: [1] }], later: {} });
  assert.deepEqual(answer, { results: [RESULT] });
});

test("an answer without its list, or with a value of another type, is refused", () => {
  for (const json of [null, {}, { results: {} }, { results: [{ at_ms: "0" }] }]) {
    assert.throws(() => fromJson("ScheduleResponse", json), { code: "INTERNAL" });
  }
});
