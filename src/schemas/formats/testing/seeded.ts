/**
 * Randomized checks of the schema formats. Tests run them with a few seeds, and `schema-formats.prove.ts` with many.
 */
import assert from "node:assert/strict";
import { fromJson, toBinary } from "@bufbuild/protobuf";
import { below, seededRandom } from "#base";
import { Rejection } from "../format.ts";
import { parseProtobuf } from "../protobuf/link.ts";
import { jobs, readerOf, reasons, schemaOf } from "./direct.ts";
import type { DirectReader } from "./direct.ts";
import { avroCase, avscType } from "./random-avro.ts";
import type { AvroCase } from "./random-avro.ts";
import { PROTO3 } from "./samples.ts";

/**
 * Generates a random Avro schema and value, and asserts that this implementation agrees with the avsc library. Returns
 * the test case with its schema in canonical form.
 */
export function agreeWithAvsc(seed: number): AvroCase {
  const { schema, bytes, json } = avroCase(seed);
  const given = schemaOf("AVRO", schema);
  const canonical: unknown = JSON.parse(jobs.parse(given).canonical);
  assert.deepEqual(JSON.parse(readerOf(given).decode(bytes)), json, `seed ${seed}`);
  assert.deepEqual(avscType(canonical).schema(), avscType(schema).schema(), `seed ${seed}`);
  assert.equal(reasons(given, schemaOf("AVRO", canonical)), "");
  return { schema: canonical, bytes, json };
}

/**
 * Tests `count` random mutations of a valid payload. The reader must either reject a mutation cleanly or decode it to
 * valid JSON. Returns the number of rejected mutations.
 */
function fuzz(reader: DirectReader, valid: Uint8Array, seed: number, count: number): number {
  const random = seededRandom(seed);
  let rejections = 0;
  reader.check(valid);
  for (let round = 0; round < count; round++) {
    const bytes = [...valid];
    for (let edits = below(random, 3); edits >= 0; edits--) {
      const added = Array<number>([0, 1, 1, 9][below(random, 4)] ?? 0).fill(below(random, 256));
      bytes.splice(below(random, bytes.length + 1), below(random, 3), ...added);
    }
    try {
      reader.check(bytes);
      JSON.parse(reader.decode(bytes));
    } catch (caught) {
      // Protobuf's JSON has no form for a time outside of the years 1 to 9999.
      const isExpected =
        caught instanceof Rejection || String(caught).includes("Timestamp to JSON");
      if (!isExpected) {
        assert.fail(`seed ${seed}, ${Buffer.from(bytes).toString("hex")}: ${String(caught)}`);
      }
      rejections += 1;
    }
  }
  return rejections;
}

export function fuzzAvro(seed: number, count: number): number {
  const { schema, bytes } = avroCase(seed);
  return fuzz(readerOf(schemaOf("AVRO", schema)), bytes, seed, count);
}

export function fuzzProtobuf(seed: number, count: number): number {
  const schema = schemaOf("PROTOBUF", PROTO3);
  const [type = assert.fail()] = parseProtobuf(schema).file.messages;
  const order = fromJson(type, {
    id: "é",
    by_sku: { a: { count: "-5", parent: { card: "c" } } },
    sizes: [1, -1],
    cents: "18446744073709551615",
    cash: { units: "3" },
    at: "2020-01-01T00:00:00Z",
    state: "LOST",
    weights: [0.5],
    states: { 7: "NEW" },
    crc: 9,
  });
  return fuzz(readerOf(schema), Uint8Array.of(0, ...toBinary(type, order)), seed, count);
}
