/** Builds a codec for each version of a message from its field table. */
import { assert } from "#base";
import type { Field, Fields, Scalar } from "./fields.ts";
import * as limits from "./limits.ts";
import { EMPTY_VALUES, scalarCodec } from "./scalars.ts";
import type { Codec } from "./scalars.ts";
import { WireWriter } from "./wire.ts";
import type { WireReader } from "./wire.ts";

type Struct = Record<string, unknown>;

interface NamedCodec {
  readonly name: string;
  /** Undefined if this version does not have the field. */
  readonly codec: Codec | undefined;
  readonly absent: unknown;
}

interface TaggedCodec {
  readonly name: string;
  readonly codec: Codec;
  readonly tag: number;
}

/** The empty array that all messages share. It is frozen, because modifying it would affect every message. */
const NO_ELEMENTS: readonly unknown[] = Object.freeze([]);

export type StructCodec = Required<Codec<Struct>>;

/** A struct that caches its encoded bytes. */
class Reusable {
  /** The codec that produced `#bytes`. Each message version has its own codec, and needs its own encoding. */
  #codec: Codec | undefined;
  #bytes: Uint8Array | undefined;

  encodedBy(codec: Codec): Uint8Array {
    if (this.#bytes === undefined || this.#codec !== codec) {
      const writer = new WireWriter();
      codec.write(writer, this);
      // Copy the result of `Buffer.concat`. It can be a view of Node's buffer pool, and caching the view would keep the
      // whole pooled buffer in memory.
      this.#bytes = new Uint8Array(Buffer.concat(writer.finish()));
      this.#codec = codec;
    }
    return this.#bytes;
  }
}

/**
 * Returns a copy of an array element. The copy caches its encoded bytes, so that later messages of the same version can
 * include it without encoding it again.
 */
export function reusable<Element extends object>(element: Element): Readonly<Element> {
  return Object.assign(new Reusable(), element);
}

export function structCodec(table: Fields, version: number, flexible: boolean): StructCodec {
  const fields: NamedCodec[] = [];
  const tagged: TaggedCodec[] = [];
  for (const [name, field] of Object.entries(table)) {
    const { since = 0, until = Infinity, tag } = marksOf(field);
    const exists = version >= since && version <= until;
    const codec = exists ? fieldCodec(field, version, flexible) : undefined;
    if (tag === undefined) fields.push({ name, codec, absent: absentValue(field) });
    else if (codec !== undefined) tagged.push({ name, codec, tag });
  }
  assert(flexible || tagged.length === 0, "only flexible versions have tagged fields");
  tagged.sort((a, b) => a.tag - b.tag);
  const bytesMin = fields.reduce((sum, { codec }) => sum + (codec?.bytesMin ?? 0), 0);
  const arrays = fields.filter(({ codec }) => codec?.isLong !== undefined);
  return {
    bytesMin: bytesMin + (flexible ? 1 : 0),
    read(reader) {
      const struct: Struct = {};
      for (const { name, codec, absent } of fields) {
        struct[name] = codec === undefined ? absent : codec.read(reader);
      }
      if (flexible) readTagged(reader, tagged, struct);
      return struct;
    },
    *readInSteps(reader, step) {
      const struct: Struct = {};
      for (const { name, codec, absent } of fields) {
        if (codec?.readInSteps !== undefined) struct[name] = yield* codec.readInSteps(reader, step);
        else struct[name] = codec === undefined ? absent : codec.read(reader);
      }
      if (flexible) readTagged(reader, tagged, struct);
      return struct;
    },
    isLong(struct) {
      for (const { name, codec } of arrays) if (codec?.isLong?.(struct[name])) return true;
      return false;
    },
    write(writer, struct) {
      for (const { name, codec, absent } of fields) {
        if (codec === undefined) continue;
        const value = struct[name];
        codec.write(writer, value === undefined ? absent : value);
      }
      if (flexible) writeTagged(writer, tagged, struct);
    },
    *writeInSteps(writer, struct) {
      for (const { name, codec, absent } of fields) {
        if (codec === undefined) continue;
        const value = struct[name] === undefined ? absent : struct[name];
        if (codec.writeInSteps === undefined) codec.write(writer, value);
        else yield* codec.writeInSteps(writer, value);
      }
      if (flexible) writeTagged(writer, tagged, struct);
    },
  };
}

function readTagged(reader: WireReader, tagged: readonly TaggedCodec[], struct: Struct): void {
  if (tagged.length === 0) {
    reader.skipTaggedFields();
    return;
  }
  reader.taggedFields((tag) => {
    const field = tagged.find((candidate) => candidate.tag === tag);
    if (field !== undefined) struct[field.name] = field.codec.read(reader);
    return field !== undefined;
  });
}

function writeTagged(writer: WireWriter, tagged: readonly TaggedCodec[], struct: Struct): void {
  let count = 0;
  for (const { name } of tagged) if (struct[name] !== undefined) count += 1;
  writer.varint(count);
  if (count === 0) return;
  for (const { name, codec, tag } of tagged) {
    if (struct[name] === undefined) continue;
    writer.taggedField(tag, (field) => codec.write(field, struct[name]));
  }
}

function marksOf(field: Field): Exclude<Field, Scalar> {
  return typeof field === "string" ? { type: field } : field;
}

function absentValue(field: Field): unknown {
  const marks = marksOf(field);
  const { default: value = "type" in marks ? EMPTY_VALUES[marks.type] : NO_ELEMENTS } = marks;
  return Array.isArray(value) ? NO_ELEMENTS : value;
}

function fieldCodec(field: Field, version: number, flexible: boolean): Codec {
  const marks = marksOf(field);
  const { nullableSince = Infinity } = marks;
  const nullable = version >= nullableSince;
  if ("type" in marks) return scalarCodec(marks.type, flexible, nullable);
  if ("struct" in marks) {
    const struct = structCodec(marks.struct, version, flexible);
    return nullable ? nullableCodec(struct) : struct;
  }
  const { array } = marks;
  const isScalar = typeof array === "string";
  const element = isScalar
    ? scalarCodec(array, flexible, false)
    : structCodec(array, version, flexible);
  const hasNumbers = isScalar && typeof EMPTY_VALUES[array] === "number";
  return arrayCodec(element, flexible, nullable, hasNumbers);
}

/** A byte precedes a struct that can be null: −1 for null, and otherwise 1. */
function nullableCodec(struct: StructCodec): Codec<Struct | null> {
  return {
    bytesMin: 1,
    read: (reader) => (reader.int8() < 0 ? null : struct.read(reader)),
    write(writer, value) {
      writer.int8(value === null ? -1 : 1);
      if (value !== null) struct.write(writer, value);
    },
  };
}

function arrayCodec(
  element: Codec,
  compact: boolean,
  nullable: boolean,
  hasNumbers: boolean,
): Codec<readonly unknown[] | null> {
  assert(element.bytesMin > 0, "the size of a message limits the elements of its arrays");
  const allocate = (reader: WireReader): unknown[] | null => {
    const length = nullable
      ? reader.nullableArrayLength(compact, element.bytesMin)
      : reader.arrayLength(compact, element.bytesMin);
    if (length < 0) return null;
    if (hasNumbers) reader.countNumbers(length);
    else reader.countElements(length);
    // With `push`, even an array of one element would allocate 17 slots.
    return new Array<unknown>(length);
  };
  return {
    bytesMin: compact ? 1 : 4,
    read(reader) {
      const elements = allocate(reader);
      if (elements === null) return null;
      for (let i = 0; i < elements.length; i++) elements[i] = element.read(reader);
      return elements;
    },
    *readInSteps(reader, step) {
      const elements = allocate(reader);
      if (elements === null) return null;
      for (let i = 0; i < elements.length; i++) {
        if (++step.elements > limits.kafkaDecodedPerTurn) {
          step.elements = 1;
          yield;
        }
        elements[i] =
          element.readInSteps === undefined
            ? element.read(reader)
            : yield* element.readInSteps(reader, step);
      }
      return elements;
    },
    isLong: (value) => (value?.length ?? 0) > limits.kafkaElementsPerTurn,
    write(writer, value) {
      const elements = nullable ? value : (value ?? NO_ELEMENTS);
      writer.arrayLength(elements?.length ?? -1, compact);
      for (const one of elements ?? NO_ELEMENTS) {
        if (one instanceof Reusable) writer.append(one.encodedBy(element));
        else element.write(writer, one);
      }
    },
    *writeInSteps(writer, value) {
      const elements = nullable ? value : (value ?? NO_ELEMENTS);
      writer.arrayLength(elements?.length ?? -1, compact);
      let written = 0;
      for (const one of elements ?? []) {
        if (written >= limits.kafkaElementsPerTurn) {
          written = 0;
          yield;
        }
        // Count nested array elements towards the per-turn limit too, because one topic can have a thousand partitions.
        const before = writer.elements;
        if (one instanceof Reusable) {
          writer.append(one.encodedBy(element));
        } else if (element.writeInSteps && element.isLong?.(one)) {
          yield* element.writeInSteps(writer, one);
        } else {
          element.write(writer, one);
        }
        written += 1 + writer.elements - before;
      }
    },
  };
}
