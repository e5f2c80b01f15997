/**
 * Encodes a protobuf message, as described by its `MessagePlan`. This takes two passes, because an embedded message is
 * prefixed with its size. The first pass validates and measures each value, and adds it to a list of *chunks* in wire
 * order. The second pass writes the chunks into one buffer of the exact size.
 */
import { highestOf } from "#api/methods";
import type { Field, Plain } from "#api/methods";
import { missingField, wrongField } from "./plan.ts";
import type { MessagePlan, PlannedField } from "./plan-types.ts";
import {
  lengthDelimitedSize,
  presentFieldSize,
  ProtoWriter,
  tagOf,
  textSize,
  varintSize,
} from "../protobuf.ts";
import { measureRecord, writeRecord } from "../record-codec.ts";
import type { RecordSizes, WrittenRecord } from "../record-codec.ts";

interface Chunk {
  /**
   * How the chunk is written. `open` writes the tag and length that precede an embedded message or a packed list.
   * `packedVarint` and `packedDouble` write an item of a packed list, which has no tag of its own.
   */
  readonly kind:
    "varint" | "double" | "packedVarint" | "packedDouble" | "text" | "bytes" | "record" | "open";
  readonly number: number;
  readonly value: unknown;
  /**
   * The byte size of a string, or the `RecordSizes` of a record. A chunk of kind `open` stores the size of the embedded
   * message or list, which is filled in once its content has been added.
   */
  size: number | RecordSizes;
}

const DOUBLE_BYTES = 8;

/**
 * Encodes one message, including its embedded messages. Each method that adds a value returns the value's encoded size
 * in bytes.
 */
export class MessageEncoder {
  readonly #chunks: Chunk[] = [];

  encode(plan: MessagePlan, message: object): Buffer {
    const writer = new ProtoWriter(this.#fields(plan, message as Plain));
    for (const { kind, number, value, size } of this.#chunks) {
      if (kind === "varint") {
        writer.presentField(number, value as number);
      } else if (kind === "text") {
        writer.textField(number, value as string, size as number);
      } else if (kind === "open") {
        writer.open(number, size as number);
      } else if (kind === "record") {
        writer.open(number, (size as RecordSizes).size);
        writeRecord(writer, value as WrittenRecord, size as RecordSizes);
      } else if (kind === "packedVarint") {
        writer.varint(value as number);
      } else if (kind === "packedDouble") {
        writer.double(value as number);
      } else if (kind === "double") {
        writer.doubleField(number, value as number);
      } else {
        writer.bytesField(number, value as Uint8Array);
      }
    }
    return writer.finish();
  }

  field(planned: PlannedField, value: unknown): number {
    if (value === undefined || value === null) {
      if (planned.field.isRequired === true) throw missingField(planned.field);
      return 0;
    }
    if (!planned.isList) return this.#value(planned, value);
    const items = Array.isArray(value) ? value : Array.from(value as unknown[]);
    if (planned.isPacked) return this.#packed(planned, items);
    let size = 0;
    for (const item of items) size += this.#value(planned, item);
    return size;
  }

  #fields(plan: MessagePlan, message: Plain): number {
    if (plan.encode !== undefined) return plan.encode(message, this, plan.fields);
    let size = 0;
    for (const planned of plan.inWireOrder) {
      size += this.field(planned, message[planned.field.name]);
    }
    return size;
  }

  /**
   * Adds a field's value, or one item of a list. A zero or empty value is omitted from the encoding, unless it is a
   * list item or the field has explicit presence.
   */
  #value(planned: PlannedField, given: unknown): number {
    const { field, conversion } = planned;
    const { number } = field;
    const value = conversion === undefined ? given : conversion.toWire(given, field);
    const keepsZero = planned.hasPresence || planned.isList;
    switch (planned.type) {
      case "string":
        return value === "" && !keepsZero ? 0 : this.#text(number, value);
      case "uint32":
      case "uint64":
      case "enum":
      case "int64":
      case "bool": {
        const varint = varintOf(field, value);
        if (varint === 0 && !keepsZero) return 0;
        this.#add("varint", number, varint);
        return presentFieldSize(number, varint);
      }
      case "message": {
        // The caller passed an already encoded message.
        if (ArrayBuffer.isView(value)) return this.#bytes(number, value as Uint8Array);
        const chunk = this.#add("open", number);
        chunk.size = this.#fields(planned.plan as MessagePlan, value as Plain);
        return lengthDelimitedSize(number, chunk.size);
      }
      case "record":
      case "newRecord": {
        const sizes = measureRecord(value as WrittenRecord);
        this.#add("record", number, value, sizes);
        return lengthDelimitedSize(number, sizes.size);
      }
      case "oneof": {
        const chosen = value as Plain;
        const member = planned.plan?.fields.find((each) => each.field.name === chosen["case"]);
        return this.#value(member as PlannedField, chosen["value"]);
      }
      case "double":
        if (value === 0 && !keepsZero) return 0;
        this.#add("double", number, Number(value));
        return varintSize(tagOf(number, 0)) + DOUBLE_BYTES;
      case "bytes": {
        const bytes = value as Uint8Array;
        return bytes.length === 0 && !keepsZero ? 0 : this.#bytes(number, bytes);
      }
      case "map":
        return this.#entries(number, value as Plain);
    }
  }

  #packed({ field, conversion }: PlannedField, items: readonly unknown[]): number {
    if (items.length === 0) return 0;
    const chunk = this.#add("open", field.number);
    const isDouble = field.type === "double";
    let size = 0;
    for (const item of items) {
      const wire = conversion === undefined ? item : conversion.toWire(item, field);
      const value = isDouble ? Number(wire) : varintOf(field, wire);
      this.#add(isDouble ? "packedDouble" : "packedVarint", field.number, value);
      size += isDouble ? DOUBLE_BYTES : varintSize(value);
    }
    chunk.size = size;
    return lengthDelimitedSize(field.number, size);
  }

  /** An entry of a map is a message with the key as its first field, and the value as its second. */
  #entries(number: number, map: Plain): number {
    let size = 0;
    for (const [key, value] of Object.entries(map)) {
      const chunk = this.#add("open", number);
      chunk.size = this.#text(1, key) + this.#text(2, value);
      size += lengthDelimitedSize(number, chunk.size);
    }
    return size;
  }

  #text(number: number, value: unknown): number {
    const text = typeof value === "string" ? value : String(value);
    const size = textSize(text);
    this.#add("text", number, text, size);
    return lengthDelimitedSize(number, size);
  }

  #bytes(number: number, value: Uint8Array): number {
    this.#add("bytes", number, value);
    return lengthDelimitedSize(number, value.length);
  }

  #add(kind: Chunk["kind"], number: number, value?: unknown, size: Chunk["size"] = 0): Chunk {
    const chunk = { kind, number, value, size };
    this.#chunks.push(chunk);
    return chunk;
  }
}

/**
 * Checks the range, because protobuf would silently truncate a number that does not fit. Also accepts the bigints and
 * numeric strings that untyped callers pass.
 */
function varintOf(field: Field, value: unknown): number {
  if (field.type === "bool") return value ? 1 : 0;
  const number = field.isMeasured === true ? Math.max(0, Math.floor(Number(value))) : Number(value);
  const max = highestOf(field);
  const min = field.type === "int64" ? -max : 0;
  if (Number.isInteger(number) && number >= min && number <= max) return number;
  throw wrongField(field, `a whole number from ${min} to ${max}`, String(value));
}
