/**
 * Decodes a protobuf message, as described by its `MessagePlan`, in two steps.
 *
 * First, `#readRaws` collects one unconverted *raw value* per field. A field can occur several times on the wire: a
 * later occurrence replaces a scalar or a `oneof`, extends a list, or is merged into an embedded message. Second,
 * `objectOf` converts the raw values to application types, and fills in defaults for absent fields. List items are
 * converted as soon as they are read, because later input cannot change them.
 *
 * Decoded bytes and records share memory with the input.
 */
import { invalid } from "#base";
import { setWithoutValue } from "#api/methods";
import * as limits from "../limits.ts";
import { missingField, tooDeep } from "./plan.ts";
import type { ListLimit, MessagePlan, PlannedField } from "./plan-types.ts";
import { FIXED64, LENGTH_DELIMITED, type ProtoReader, VARINT } from "../protobuf.ts";
import { asInput, emptyRecord, readRecord } from "../record-codec.ts";
import type { RecordFields } from "../record-codec.ts";

const NO_BYTES = new Uint8Array(0);

/** The raw value of a `oneof`. */
interface Chosen {
  readonly member: PlannedField;
  readonly raw: unknown;
}

/** Decodes one message, including its embedded messages. */
export class MessageDecoder {
  readonly #isLenient: boolean;
  #depth = 0;
  /** The number of items decoded so far, for each limit with `isTotal`. */
  #totals: Map<ListLimit, number> | undefined;

  constructor(isLenient: boolean) {
    this.#isLenient = isLenient;
  }

  /**
   * Reads a message and converts it to an application object. Use this only if `reader` covers the complete message.
   * Protobuf merges repeated occurrences of an embedded message, and that is no longer possible after conversion.
   */
  decode(plan: MessagePlan, reader: ProtoReader): object {
    if (plan.decode !== undefined) return plan.decode(reader, this, plan.fields);
    return objectOf(plan, this.#readRaws(plan, reader));
  }

  /**
   * Reads one occurrence of a field, and returns its unconverted value. `earlier` is the value from previous
   * occurrences of the same field, which the new occurrence extends or replaces.
   */
  readField(planned: PlannedField, reader: ProtoReader, earlier: unknown): unknown {
    if (planned.isList) {
      const items = (earlier ?? []) as unknown[];
      if (planned.isPacked && reader.wireType === LENGTH_DELIMITED) {
        const packed = reader.packed(planned.type === "double" ? FIXED64 : VARINT);
        while (!packed.isAtEnd) this.#readItem(planned, packed, items);
      } else {
        this.#readItem(planned, reader, items);
      }
      return items;
    }
    if (!planned.isMember) return this.#readRaw(planned, reader, earlier);
    const chosen = earlier as Chosen | undefined;
    const isMerged = chosen?.member === planned && !this.#isLenient;
    const raw = this.#readRaw(planned, reader, isMerged ? chosen.raw : undefined);
    return { member: planned, raw } satisfies Chosen;
  }

  /** Converts a field's raw value to its application value (the second decoding step). */
  finish(planned: PlannedField, raw: unknown): unknown {
    return fieldValueOf(planned, raw);
  }

  /** Returns the raw values, indexed by field position. */
  #readRaws(plan: MessagePlan, reader: ProtoReader, earlier?: unknown[]): unknown[] {
    if (++this.#depth > limits.messageDepthMax) throw tooDeep();
    const raws = earlier ?? new Array<unknown>(plan.fields.length);
    while (reader.next()) {
      const planned = plan.byNumber[reader.field];
      if (planned === undefined) {
        reader.skip();
        continue;
      }
      const { position } = planned;
      raws[position] = this.readField(planned, reader, raws[position]);
      const owner = plan.fields[position] as PlannedField;
      if (owner.conversion?.checksEachValue === true) valueOf(owner, raws[position]);
    }
    this.#depth -= 1;
    return raws;
  }

  #readItem(planned: PlannedField, reader: ProtoReader, items: unknown[]): void {
    const { limit, plan, conversion } = planned;
    if (limit !== undefined) {
      let count = items.length;
      if (limit.isTotal === true) {
        this.#totals ??= new Map();
        count = this.#totals.get(limit) ?? 0;
        this.#totals.set(limit, count + 1);
      }
      if (count === limit.max) throw limit.error();
    }
    if (plan === undefined) {
      items.push(valueOf(planned, this.#readRaw(planned, reader)));
      return;
    }
    const item = this.decode(plan, reader.message());
    items.push(conversion === undefined ? item : conversion.fromWire(item, planned.field));
  }

  #readRaw({ type, plan, field }: PlannedField, reader: ProtoReader, earlier?: unknown): unknown {
    switch (type) {
      case "string":
        return this.#isLenient ? reader.text() : reader.validText();
      case "uint32":
        return field.isDelay === true ? delayIn(reader.uint32(), field.max) : reader.uint32();
      case "enum":
        return reader.uint32();
      case "uint64":
        if (field.isDelay === true) return Math.max(0, reader.safeInt64(field.json));
        return this.#isLenient ? reader.safeUint64(field.json) : reader.uint64();
      case "message":
      case "oneof":
        return this.#readRaws(
          plan as MessagePlan,
          reader.message(),
          earlier as unknown[] | undefined,
        );
      case "record":
      case "newRecord": {
        const record = (earlier as RecordFields | undefined) ?? emptyRecord();
        readRecord(reader.message(), record);
        return record;
      }
      case "bool":
        return reader.bool();
      case "int64":
        return reader.safeInt64(field.json);
      case "double":
        return reader.double();
      case "bytes":
        return reader.bytes();
      case "map":
        return this.#readEntry(reader.message(), (earlier ?? {}) as Record<string, string>);
    }
  }

  /** Reads one map entry. Every map in the API has string keys and string values. */
  #readEntry(reader: ProtoReader, map: Record<string, string>): Record<string, string> {
    const texts = ["", ""];
    while (reader.next()) {
      if (reader.field > texts.length) reader.skip();
      else texts[reader.field - 1] = this.#isLenient ? reader.text() : reader.validText();
    }
    const [key = "", value = ""] = texts;
    map[key] = value;
    return map;
  }
}

/**
 * A library that lets a program set a negative delay sends its two's complement. With 32 bits, that can also be a
 * delay of several weeks, which must be rejected, so only the values down to `-max` count as negative.
 */
function delayIn(unsigned: number, max = 0): number {
  return unsigned >= 2 ** 32 - max ? 0 : unsigned;
}

function objectOf(plan: MessagePlan, raws: readonly unknown[]): object {
  const result: Record<string, unknown> = {};
  for (const planned of plan.fields) {
    const value = fieldValueOf(planned, raws[planned.position]);
    if (value === undefined) setWithoutValue(result, planned.field);
    else result[planned.field.name] = value;
  }
  return result;
}

/** Returns the field's application value, or undefined if the field is absent. */
function fieldValueOf(planned: PlannedField, raw: unknown): unknown {
  const { field, isList } = planned;
  if (field.absent === undefined) {
    return isList ? (raw ?? []) : valueOf(planned, raw ?? zeroOf(planned));
  }
  const isZero = isList ? (raw as unknown[] | undefined)?.length === 0 : !raw;
  if (raw !== undefined && (planned.hasPresence || !isZero)) {
    return isList ? raw : valueOf(planned, raw);
  }
  if (field.isRequired === true) throw missingField(field);
  return undefined;
}

/** Converts a raw value to the value that the application sees. */
function valueOf({ type, plan, field, conversion }: PlannedField, raw: unknown): unknown {
  let value = raw;
  if (type === "message") {
    value = objectOf(plan as MessagePlan, raw as unknown[]);
  } else if (type === "newRecord") {
    value = asInput(raw as RecordFields);
  } else if (type === "record") {
    const { offset, term, timestampMs, key, value: bytes, headers = [] } = raw as RecordFields;
    value = { offset, term, timestampMs, key, value: bytes, headers };
  } else if (type === "oneof") {
    const { member, raw: inner } = raw as Chosen;
    value = { case: member.field.name, value: valueOf(member, inner) };
  } else if (typeof raw === "bigint") {
    throw invalid(`${field.json} is not a safe integer: ${raw}`);
  } else if (raw === "") {
    value = field.fallback ?? raw;
  }
  return conversion === undefined ? value : conversion.fromWire(value, field);
}

/** Returns the protobuf default value for a field that is absent from the encoded message. */
function zeroOf({ type }: PlannedField): unknown {
  if (type === "string") return "";
  if (type === "bool") return false;
  if (type === "message") return [];
  if (type === "map") return {};
  if (type === "bytes") return NO_BYTES;
  return type === "record" || type === "newRecord" ? emptyRecord() : 0;
}
