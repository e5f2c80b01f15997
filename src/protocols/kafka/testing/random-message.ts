/** Random messages for tests. */
import { below } from "#base";
import type { Random } from "#base";
import type { Field, Fields, Scalar } from "../fields.ts";

type Struct = Record<string, unknown>;

const TEXTS = ["", "orders", "größe", "漢字", "😀", "x".repeat(200)];
const INTEGERS = [0, 1, -1, 63, 64, 127, -128];

/** A message with the fields that exist in `version`. Each tagged field is set with a probability of one half. */
export function randomMessage(random: Random, table: Fields, version: number): Struct {
  const message: Struct = {};
  for (const [name, field] of Object.entries(table)) {
    const marks = typeof field === "string" ? { type: field } : field;
    const { since = 0, until = Infinity, nullableSince = Infinity, tag } = marks;
    if (version < since || version > until) continue;
    if (tag !== undefined && below(random, 2) === 0) continue;
    const isNull = version >= nullableSince && below(random, 4) === 0;
    message[name] = isNull ? null : randomValue(random, field, version);
  }
  return message;
}

function randomValue(random: Random, field: Field, version: number): unknown {
  if (typeof field === "string") return randomScalar(random, field);
  if ("type" in field) return randomScalar(random, field.type);
  if ("struct" in field) return randomMessage(random, field.struct, version);
  const { array } = field;
  return Array.from({ length: below(random, 4) }, () =>
    typeof array === "string" ? randomScalar(random, array) : randomMessage(random, array, version),
  );
}

function randomScalar(random: Random, type: Scalar): unknown {
  switch (type) {
    case "int8":
    case "int16":
      return pick(random, INTEGERS);
    case "uint16":
      return pick(random, [0, 9092, 32_768, 65_535]);
    case "float64":
      return pick(random, [...INTEGERS, 0.1, 1e300]);
    case "int32":
      return pick(random, [...INTEGERS, 2 ** 31 - 1, -(2 ** 31)]);
    case "int64":
      return pick(random, [...INTEGERS, Number.MAX_SAFE_INTEGER, Number.MIN_SAFE_INTEGER, 2 ** 32]);
    case "boolean":
      return below(random, 2) === 1;
    case "uuid":
      return `0189dc5e-0000-4000-8000-${String(below(random, 1e9)).padStart(12, "0")}`;
    case "string":
      return pick(random, TEXTS);
    case "bytes":
    case "records":
      return Buffer.alloc(pick(random, [0, 1, 20, 2_000]), below(random, 256));
  }
}

function pick<Value>(random: Random, values: readonly Value[]): Value {
  return values[below(random, values.length)] as Value;
}
