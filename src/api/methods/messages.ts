/** Finds the generated shapes. */
import { assert } from "#base";
import { SHAPES } from "./gen/shapes.ts";
import type { Field, Plain } from "./shape.ts";

export { SIGNATURES } from "./gen/shapes.ts";

const ZEROS: Partial<Record<Field["type"], unknown>> = {
  bool: false,
  double: 0,
  string: "",
  uint32: 0,
  uint64: 0,
};

export function fieldsOf(message: string | undefined): readonly Field[] {
  const fields = SHAPES[message ?? ""];
  assert(fields !== undefined, "each message has a shape");
  return fields;
}

/** The part of a message for a field that has no value, the same over gRPC and HTTP. */
export function withoutValue({ name, type, absent, isList }: Field): Plain {
  if (absent === "omitted") return {};
  if (absent !== undefined) return { [name]: absent === "null" ? null : undefined };
  return { [name]: isList === true ? [] : type === "map" ? {} : ZEROS[type] };
}
