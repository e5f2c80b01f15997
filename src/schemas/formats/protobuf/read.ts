/** Validates Protobuf's binary encoding, because the library decodes it without checking wire types. */
import { fromBinary, ScalarType, toJson } from "@bufbuild/protobuf";
import type { DescField, DescMessage } from "@bufbuild/protobuf";
import { FieldDescriptorProto_Label as Label } from "@bufbuild/protobuf/wkt";
import { readVarint, readZigzag, skip, skipText } from "../binary.ts";
import {
  checkDecodedLength,
  checkDepth,
  checkValueCount,
  Rejection,
  reject,
  within,
} from "../format.ts";
import type { Payload } from "../format.ts";
import * as limits from "../limits.ts";
import type { ProtoSchema } from "./link.ts";
import { FIELD_NUMBER_MAX } from "./parse.ts";

const VARINT = 0;
const FIXED64 = 1;
const DELIMITED = 2;
const FIXED32 = 5;
const ANY = "google.protobuf.Any";

/** The wire layout of a message or a map entry. */
interface Layout {
  readonly fields: Map<number, Field>;
  readonly required: Field[];
  readonly extensions: readonly { start: number; end: number }[];
  /**
   * Whether this is the layout of a map entry. Unknown fields in a map entry are always rejected, because the Protobuf
   * library does not skip them and would misread the bytes that follow.
   */
  readonly isEntry: boolean;
}

interface Field {
  readonly name: string;
  readonly wireType: number;
  readonly isList: boolean;
  readonly isText: boolean;
  readonly isAny: boolean;
  readonly layout: Layout | undefined;
  /** The allowed values of a proto2 enum. A proto3 enum allows any number. */
  readonly values: ReadonlySet<number> | undefined;
}

const layouts = new WeakMap<DescMessage, Layout>();
/** The number of values checked so far. Extensions and `Any` count one value per byte, as an upper bound. */
let valueCount = 0;
/** Set while decoding, because a reader ignores fields and enum values that are not in its schema. */
let skipsUnknown = false;

export function checkProtobuf(schema: ProtoSchema, payload: Payload): void {
  skipsUnknown = false;
  checkMessage(layoutOf(messageOf(schema, payload)), payload, 1);
}

export function decodeProtobuf(schema: ProtoSchema, payload: Payload): string {
  const type = messageOf(schema, payload);
  const bytes = payload.bytes.subarray(payload.at, payload.end);
  valueCount = 0;
  skipsUnknown = true;
  checkMessage(layoutOf(type), payload, 1);
  // Check before decoding, because the heap limit cannot prevent the allocation of a single huge list or string.
  checkValueCount(valueCount);
  const options = { registry: schema.registry, useProtoFieldName: true, alwaysEmitImplicit: true };
  let chars = 0;
  return JSON.stringify(toJson(type, fromBinary(type, bytes), options), (key, value: unknown) => {
    chars += key.length + (typeof value === "string" ? value.length : 0);
    checkDecodedLength(chars);
    return value;
  });
}

/**
 * Returns the payload's message type, which Confluent's wire format identifies by a list of indexes. kafkajs omits the
 * indexes, so a payload that does not start with valid ones is read as the schema's first message type.
 */
function messageOf(schema: ProtoSchema, payload: Payload): DescMessage {
  const { indexes, at, end } = payload;
  const first = schema.file.messages[0] ?? reject("the schema does not define a message");
  if (indexes !== undefined) {
    if ((indexes[0] ?? 0) === 0) return first;
    const input = { bytes: Buffer.from(indexes), at: 0, end: indexes.length };
    return (
      readIndexes(schema, input) ??
      reject("the message indexes in its header do not match any message in the schema")
    );
  }
  const found = at < end ? readIndexes(schema, payload) : undefined;
  if (found === undefined) payload.at = at;
  return found ?? first;
}

function readIndexes({ file }: ProtoSchema, input: Payload): DescMessage | undefined {
  const count = readZigzag(input);
  if (count === 0) return file.messages[0];
  let found: DescMessage | undefined;
  for (let level = 0; level < count; level++) {
    if (input.at === input.end) return undefined;
    const index = readZigzag(input);
    const messages = found?.nestedMessages ?? file.messages;
    // Clients number nested messages in two ways. A descriptor counts the implicit entry types of map fields, whereas
    // Confluent's JavaScript client skips those types. Try the descriptor's numbering first, then that client's.
    const counted = found?.proto.nestedType[index];
    found = messages.find(({ proto }) => proto === counted) ?? messages[index];
    if (found === undefined) return undefined;
  }
  return found;
}

function layoutOf(type: DescMessage): Layout {
  let layout = layouts.get(type);
  if (layout !== undefined) return layout;
  layout = {
    fields: new Map(),
    required: [],
    extensions: type.proto.extensionRange,
    isEntry: false,
  };
  layouts.set(type, layout);
  for (const each of type.fields) {
    let field = fieldOf(each.name, each);
    if (each.fieldKind === "map") {
      const fields = new Map([
        [1, fieldOf("key", { scalar: each.mapKey })],
        [2, fieldOf("value", each)],
      ]);
      field = fieldOf(each.name, {}, { fields, required: [], extensions: [], isEntry: true });
    }
    layout.fields.set(each.number, field);
    if (each.proto.label === Label.REQUIRED) layout.required.push(field);
  }
  return layout;
}

function fieldOf(
  name: string,
  of: Partial<Pick<DescField, "fieldKind" | "scalar" | "message" | "enum">>,
  layout = of.message && layoutOf(of.message),
): Field {
  const type = of.scalar === undefined ? "" : ScalarType[of.scalar];
  const values =
    of.enum?.open === false ? new Set(of.enum.values.map(({ number }) => number)) : undefined;
  return {
    name,
    wireType: layout === undefined ? wireTypeOf(type) : DELIMITED,
    isList: of.fieldKind === "list",
    isText: type === "STRING",
    isAny: of.message?.typeName === ANY,
    layout,
    values,
  };
}

function wireTypeOf(scalar: string): number {
  if (/STRING|BYTES/.test(scalar)) return DELIMITED;
  if (/FIXED64|DOUBLE/.test(scalar)) return FIXED64;
  return /FIXED32|FLOAT/.test(scalar) ? FIXED32 : VARINT;
}

function checkMessage(
  { fields, required, extensions, isEntry }: Layout,
  input: Payload,
  depth: number,
): void {
  checkDepth(depth, limits.valueDepthMax);
  const missing = required.length === 0 ? undefined : new Set(required);
  while (input.at < input.end) {
    const tag = readVarint(input);
    const number = Math.floor(tag / 8);
    const wireType = tag & 7;
    const field = fields.get(number);
    if (field === undefined) {
      const isExtension = isInRanges(extensions, number);
      const isSkipped = skipsUnknown && !isEntry && number > 0 && number <= FIELD_NUMBER_MAX;
      // Validation rejects unknown fields, although Protobuf normally skips them. A record identifies the exact schema
      // that it was written with, so it should have none. Skipping them would let almost any message pass validation.
      if (!isExtension && !isSkipped) reject(`field number ${number} is not defined in the schema`);
      const start = input.at;
      skipValue(wireType, input);
      valueCount += isExtension ? input.at - start : 1;
      continue;
    }
    missing?.delete(field);
    try {
      if (wireType === field.wireType) {
        checkValue(field, input, depth);
      } else if (wireType === DELIMITED && field.isList) {
        for (const list = delimited(input); list.at < list.end;) checkValue(field, list, depth);
      } else {
        reject(`has wire type ${wireType} instead of ${field.wireType}`);
      }
    } catch (caught) {
      throw within(field.name, caught);
    }
  }
  if (missing) for (const { name } of missing) throw within(name, new Rejection("is required"));
}

function isInRanges(ranges: Layout["extensions"], number: number): boolean {
  return ranges.some(({ start, end }) => number >= start && number < end);
}

function checkValue(
  { wireType, isText, isAny, layout, values }: Field,
  input: Payload,
  depth: number,
): void {
  const start = input.at;
  if (isText) skipText(input, readVarint(input));
  else if (layout !== undefined) checkMessage(layout, delimited(input), depth + 1);
  else skipValue(wireType, input);
  valueCount += isAny ? input.at - start : 1;
  if (values === undefined || skipsUnknown) return;
  const int32 = input.bytes
    .subarray(start, input.at)
    .reduceRight((high, byte) => (high << 7) | (byte & 127), 0);
  if (!values.has(int32)) reject("the value is not defined in the enum");
}

function skipValue(wireType: number, input: Payload): void {
  if (wireType === VARINT) readVarint(input);
  else if (wireType === DELIMITED) skip(input, readVarint(input));
  else if (wireType === FIXED32 || wireType === FIXED64) skip(input, wireType === FIXED32 ? 4 : 8);
  else reject(`wire type ${wireType} is not supported`);
}

function delimited(input: Payload): Payload {
  const at = skip(input, readVarint(input));
  return { bytes: input.bytes, at, end: input.at, indexes: undefined };
}
