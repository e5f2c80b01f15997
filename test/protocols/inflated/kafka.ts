/** Inflates each array in the tables of Kafka's requests, in a random version that has it. */
import { below } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";
import type { Field, Fields, Scalar } from "../../../src/protocols/kafka/fields.ts";
import * as limits from "../../../src/protocols/kafka/limits.ts";
import { HANDLERS } from "../../../src/protocols/kafka/requests/index.ts";
import { EMPTY_VALUES, scalarCodec } from "../../../src/protocols/kafka/scalars.ts";
import { WireReader, WireWriter } from "../../../src/protocols/kafka/wire.ts";
import { lengthsOf, repeat } from "./inflation.ts";
import type { Inflated, Length } from "./inflation.ts";

type Marks = Exclude<Field, Scalar>;

interface ArrayPath {
  readonly names: readonly string[];
  /** The number of arrays among these fields. */
  readonly depth: number;
  readonly versions: readonly number[];
}

const BYTES_MAX = limits.kafkaConvertedBytesMax - 1_024;
const error = /more than \d+ elements/;

export function* kafkaRequests(random: Random): Generator<Inflated, void> {
  for (const { api } of HANDLERS.values()) {
    const all = Array.from({ length: api.max - api.min + 1 }, (_, at) => api.min + at);
    const table = api.table.request;
    for (const { names, depth, versions } of pathsIn(table, {
      names: [],
      depth: 0,
      versions: all,
    })) {
      for (const lengths of lengthsOf(random, depth)) {
        const version = versions[below(random, versions.length)] as number;
        const parts = new Encoder(version, api.isFlexible(version)).struct(table, names, lengths);
        const name = [api.name, ...names].join(".");
        yield {
          name,
          error,
          decode: () => api.decodeRequest(new WireReader(Buffer.concat(parts)), version),
        };
      }
    }
  }
  const tags = Buffer.concat([varint(BYTES_MAX / 2), Buffer.alloc(BYTES_MAX)]);
  yield { name: "tagged fields", error, decode: () => new WireReader(tags).skipTaggedFields() };
}

function written(write: (writer: WireWriter) => void): Buffer {
  const writer = new WireWriter();
  write(writer);
  return Buffer.concat(writer.finish());
}

function varint(value: number): Buffer {
  return written((writer) => writer.varint(value));
}

function marksOf(field: Field): Marks {
  return typeof field === "string" ? { type: field } : field;
}

function exists({ since = 0, until = Infinity }: Marks, version: number): boolean {
  return version >= since && version <= until;
}

function* pathsIn(table: Fields, outer: ArrayPath): Generator<ArrayPath, void> {
  for (const [name, field] of Object.entries(table)) {
    const marks = marksOf(field);
    const versions = outer.versions.filter((version) => exists(marks, version));
    if ("type" in marks || versions.length === 0) continue;
    const isArray = "array" in marks;
    const path = { names: [...outer.names, name], depth: outer.depth + Number(isArray), versions };
    if (isArray) yield path;
    const inner = isArray ? marks.array : marks.struct;
    if (typeof inner !== "string") yield* pathsIn(inner, path);
  }
}

/** Writes a message that is empty outside of one path. It repeats bytes, so it builds no long arrays. */
class Encoder {
  readonly #version: number;
  readonly #isFlexible: boolean;

  constructor(version: number, isFlexible: boolean) {
    this.#version = version;
    this.#isFlexible = isFlexible;
  }

  struct(
    table: Fields,
    [next = "", ...names]: readonly string[],
    lengths: readonly Length[],
  ): Uint8Array[] {
    const parts: Uint8Array[][] = [];
    for (const [name, field] of Object.entries(table)) {
      const marks = marksOf(field);
      if (!exists(marks, this.#version) || marks.tag !== undefined) continue;
      parts.push(name === next ? this.#field(marks, names, lengths) : this.#field(marks, [], []));
    }
    const field = table[next];
    if (typeof field === "object" && field.tag !== undefined) {
      const value = Buffer.concat(this.#field(field, names, lengths));
      parts.push([varint(1), varint(field.tag), varint(value.length), value]);
    } else if (this.#isFlexible) {
      parts.push([varint(0)]);
    }
    return parts.flat();
  }

  #field(marks: Marks, names: readonly string[], lengths: readonly Length[]): Uint8Array[] {
    if ("type" in marks) {
      const codec = scalarCodec(marks.type, this.#isFlexible, false);
      return [written((writer) => codec.write(writer, EMPTY_VALUES[marks.type]))];
    }
    if ("struct" in marks) {
      const struct = this.struct(marks.struct, names, lengths);
      const isNullable = this.#version >= (marks.nullableSince ?? Infinity);
      return isNullable ? [Buffer.of(1), ...struct] : struct;
    }
    const [length = 0, ...innerLengths] = lengths;
    const { array } = marks;
    const element = typeof array === "string" ? { type: array } : { struct: array };
    const head = (count: number): Buffer =>
      written((writer) => writer.arrayLength(count, this.#isFlexible));
    const parts = this.#field(element, names, innerLengths);
    if (length === 1) return [head(1), ...parts];
    const item = Buffer.concat(parts);
    const items = repeat(item, length, BYTES_MAX);
    return [head(items.length / item.length), items];
  }
}
