import assert from "node:assert/strict";
import { test } from "node:test";
import { agreeWithAvsc, fuzzAvro, fuzzProtobuf } from "./testing/seeded.ts";

test("random Avro schemas and values agree with avsc", () => {
  for (let seed = 0; seed < 50; seed++) agreeWithAvsc(seed);
});

test("damaged Avro and Protobuf end in a value or a refusal", () => {
  for (let seed = 0; seed < 20; seed++) assert.ok(fuzzAvro(seed, 30) > 0);
  assert.ok(fuzzProtobuf(0, 1_000) > 0);
});
