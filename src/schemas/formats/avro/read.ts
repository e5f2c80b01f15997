/** Reads Avro's binary encoding. Validation and decoding share the same code, so they accept the same records. */
import { readZigzag, skip, skipText } from "../binary.ts";
import { checkDecodedLength, checkDepth, checkValueCount, reject, within } from "../format.ts";
import type { Payload } from "../format.ts";
import * as limits from "../limits.ts";
import type { AvroSchema, AvroType } from "./schema.ts";

/** The maximum byte length and scale of a decimal that can be decoded. */
const DECIMAL_SIZE_MAX = 1_000;

export function checkAvro({ root }: AvroSchema, payload: Payload): void {
  new AvroReader(payload, undefined).readAll(root);
}

export function decodeAvro({ root }: AvroSchema, payload: Payload): string {
  const output = new AvroOutput();
  new AvroReader(payload, output).readAll(root);
  return output.text;
}

class AvroOutput {
  text = "";

  add(text: string): void {
    this.text += text;
    checkDecodedLength(this.text.length);
  }
}

class AvroReader {
  readonly #input: Payload;
  /** Undefined when only validating. Optional chaining then skips computing the arguments of `add`. */
  readonly #output: AvroOutput | undefined;
  #values = 0;

  constructor(input: Payload, output: AvroOutput | undefined) {
    this.#input = input;
    this.#output = output;
  }

  readAll(type: AvroType): void {
    const input = this.#input;
    // If the top-level type is `bytes`, Confluent's serializers write the raw value without Avro's length prefix.
    if (type.kind === "bytes") this.#readBytes(type, input.end - input.at);
    else this.#read(type, 0);
    if (input.at < input.end) {
      reject(`there are ${input.end - input.at} unexpected bytes after the end of the data`);
    }
  }

  #read(type: AvroType, depth: number): void {
    const input = this.#input;
    const output = this.#output;
    const { bytes, at } = input;
    checkValueCount(++this.#values);
    switch (type.kind) {
      case "string":
        this.#readString();
        break;
      case "int":
      case "long": {
        const value = readZigzag(input);
        if (type.kind === "int" && value !== (value | 0)) reject("an int does not fit in 32 bits");
        output?.add(input.at - at < 8 ? String(value) : longToJson(bytes.subarray(at, input.at)));
        break;
      }
      case "record":
        this.#readFields(type, depth + 1);
        break;
      case "union":
        this.#read(
          type.members[readZigzag(input)] ?? reject("the union branch index is out of range"),
          depth,
        );
        break;
      case "null":
        output?.add("null");
        break;
      case "boolean":
        if ((bytes[skip(input, 1)] as number) > 1) reject("a boolean is neither 0 nor 1");
        output?.add(String(bytes[at] === 1));
        break;
      case "float":
        skip(input, 4);
        output?.add(numberToJson(shortestFloat(bytes.readFloatLE(at))));
        break;
      case "double":
        skip(input, 8);
        output?.add(numberToJson(bytes.readDoubleLE(at)));
        break;
      case "enum": {
        const symbol = (type.json["symbols"] as string[])[readZigzag(input)];
        if (symbol === undefined) {
          reject(`the symbol index is out of range for the enum ${type.name}`);
        }
        output?.add(`"${symbol}"`);
        break;
      }
      case "bytes":
        this.#readBytes(type, readZigzag(input));
        break;
      case "fixed":
        this.#readBytes(type, type.json["size"] as number);
        break;
      case "array":
      case "map":
        this.#readBlocks(type.members[0] as AvroType, type.kind === "map", depth + 1);
        break;
    }
  }

  #readString(): void {
    const input = this.#input;
    const start = skipText(input, readZigzag(input));
    this.#output?.add(JSON.stringify(input.bytes.toString("utf8", start, input.at)));
  }

  #readBytes(type: AvroType, length: number): void {
    const start = skip(this.#input, length);
    this.#output?.add(`"${bytesToText(type, this.#input.bytes.subarray(start, start + length))}"`);
  }

  #readFields({ fields }: AvroType, depth: number): void {
    checkDepth(depth, limits.valueDepthMax);
    this.#output?.add("{");
    for (const field of fields) {
      this.#output?.add(`${field === fields[0] ? "" : ","}"${field.name}":`);
      try {
        this.#read(field.type, depth);
      } catch (caught) {
        throw within(field.name, caught);
      }
    }
    this.#output?.add("}");
  }

  #readBlocks(item: AvroType, isMap: boolean, depth: number): void {
    checkDepth(depth, limits.valueDepthMax);
    const input = this.#input;
    this.#output?.add(isMap ? "{" : "[");
    for (let index = 0, count = readZigzag(input); count !== 0; count = readZigzag(input)) {
      // A negative count is followed by the block's size in bytes, which lets other readers skip the block.
      const end = count < 0 ? readZigzag(input) + input.at : undefined;
      try {
        for (const last = index + Math.abs(count); index < last; index++) {
          if (index > 0) this.#output?.add(",");
          if (isMap) {
            this.#readString();
            this.#output?.add(":");
          }
          this.#read(item, depth);
        }
      } catch (caught) {
        throw within(index, caught);
      }
      if (end !== undefined && end !== input.at) {
        reject("the declared size of an array or map block does not match its contents");
      }
    }
    this.#output?.add(isMap ? "}" : "]");
  }
}

/** Formats a long as a JSON number, or as a string if `JSON.parse` would round it. */
function longToJson(varint: Buffer): string {
  const zigzag = varint.reduceRight((high, byte) => (high << 7n) | BigInt(byte & 127), 0n);
  const value = (zigzag >> 1n) ^ -(zigzag & 1n);
  return Number.isSafeInteger(Number(value)) ? String(value) : `"${value}"`;
}

function numberToJson(value: number): string {
  return Number.isFinite(value) ? String(value) : `"${value}"`;
}

/** The shortest decimal that rounds to the same 32-bit float: 0.1 instead of 0.10000000149011612. */
function shortestFloat(value: number): number {
  const rounded = [6, 7, 8, 9].map((digits) => Number(value.toPrecision(digits)));
  return rounded.find((each) => Math.fround(each) === value) ?? value;
}

function bytesToText({ json }: AvroType, bytes: Buffer): string {
  const scale = (json["scale"] ?? 0) as number;
  const isDecimal = json["logicalType"] === "decimal" && Number.isInteger(scale) && scale >= 0;
  if (!isDecimal) return bytes.toString("base64");
  if (Math.max(scale, bytes.length) > DECIMAL_SIZE_MAX) reject("a decimal has too many digits");
  const value = BigInt.asIntN(8 * bytes.length, BigInt(`0x0${bytes.toString("hex")}`));
  const digits = String(value < 0 ? -value : value).padStart(scale + 1, "0");
  const text = scale === 0 ? digits : `${digits.slice(0, -scale)}.${digits.slice(-scale)}`;
  return value < 0 ? `-${text}` : text;
}
