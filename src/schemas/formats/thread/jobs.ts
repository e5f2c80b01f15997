/** What a thread does. */
import { compareAvro } from "../avro/compare.ts";
import { checkAvro, decodeAvro } from "../avro/read.ts";
import { parseAvro, printAvro } from "../avro/schema.ts";
import { checkDecodedLength, pathText, Refusal, refuse } from "../format.ts";
import type { Format, Leniency, ParsedTexts, Payload, Schema, SchemaType } from "../format.ts";
import { parseExactly, printJson, withSortedKeys } from "../json-text.ts";
import { compareJson } from "../json/compare.ts";
import { type JsonSchema, parseJsonSchema } from "../json/schema.ts";
import { checkJson, readJson } from "../json/validate.ts";
import * as limits from "../limits.ts";
import { compareProtobuf } from "../protobuf/compare.ts";
import { parseProtobuf, serializeProtobuf } from "../protobuf/link.ts";
import { printProtobuf } from "../protobuf/print.ts";
import { checkProtobuf, decodeProtobuf } from "../protobuf/read.ts";

export const FORMATS: Readonly<Record<SchemaType, Format<unknown>>> = {
  AVRO: {
    parse: parseAvro,
    print: printAvro,
    compare: compareAvro,
    check: checkAvro,
    decode: decodeAvro,
  },
  JSON: {
    parse: parseJsonSchema,
    doubt: ({ doubt }: JsonSchema) => doubt,
    print: ({ text }: { text: string }, isSorted) =>
      printJson(isSorted ? withSortedKeys(parseExactly(text)) : parseExactly(text)),
    compare: compareJson,
    check: checkJson,
    decode: (_, payload) => readJson(payload).text,
  },
  PROTOBUF: {
    parse: parseProtobuf,
    print: printProtobuf,
    compare: compareProtobuf,
    check: checkProtobuf,
    decode: decodeProtobuf,
  },
};

export interface Problem {
  readonly field: string;
  readonly reason: string;
}

export interface ReadJob {
  readonly goal: "check" | "decode";
  readonly bytes: Uint8Array;
  /** For each payload: its start, its end, and its index in `schemas`. */
  readonly spans: Int32Array;
  readonly from: number;
  /** A text is the problem of all payloads that name this schema. Those with null are skipped. */
  readonly schemas: readonly (LoadedName | string | null)[];
}

export type LoadedName = { readonly key: number } & Pick<Payload, "indexes">;

export interface ReadResult {
  /** The first payload that was not read. */
  readonly next: number;
  readonly outcomes: readonly (readonly [payload: number, outcome: Problem | string])[];
}

/** Every failure counts as a refusal: libraries throw plain errors, and input can exhaust the stack. */
export function problemOf(caught: unknown): Problem {
  const field = caught instanceof Refusal ? pathText(caught.path) : "";
  return { field: shortened(field), reason: shortened((caught as Error).message) };
}

function shortened(text: string): string {
  return text.length > limits.reasonCharsMax ? `${text.slice(0, limits.reasonCharsMax)}…` : text;
}

interface Loaded {
  readonly format: Format<unknown>;
  readonly parsed: unknown;
}

export class Jobs {
  readonly #loaded: Loaded[] = [];
  readonly #progress: Int32Array;

  /** `progress` is shared with the server, and has the payload that is being read. */
  constructor(progress: Int32Array) {
    this.#progress = progress;
  }

  /** Returns the key by which other jobs name the schema. */
  load(schema: Schema): number {
    const format = FORMATS[schema.type];
    return this.#loaded.push({ format, parsed: format.parse(schema) }) - 1;
  }

  parse(schema: Schema): ParsedTexts {
    const format = FORMATS[schema.type];
    const text = format.print(format.parse(schema), false);
    // The canonical text is stored, so it must be valid itself. A descriptor can say what text cannot.
    const parsed = format.parse({ ...schema, text });
    const texts = {
      canonical: format.print(parsed, false),
      normalized: format.print(parsed, true),
    };
    const doubt = format.doubt?.(parsed);
    return doubt === undefined ? texts : { ...texts, doubt: shortened(doubt) };
  }

  serialize(schema: Schema): string {
    return serializeProtobuf(parseProtobuf(schema));
  }

  compare(readerKey: number, writerKey: number, leniency: Leniency): string[] {
    const { format, parsed } = this.#loaded[readerKey] as Loaded;
    const reasons = format.compare(parsed, this.#loaded[writerKey]?.parsed, leniency);
    return reasons.slice(0, limits.reasonsMax).map(shortened);
  }

  read({ goal, spans, from, schemas, bytes: { buffer } }: ReadJob): ReadResult {
    const bytes = Buffer.from(buffer);
    const outcomes: [number, Problem | string][] = [];
    const endsAtMs = performance.now() + limits.sliceMs;
    let next = from;
    for (let chars = 0; 3 * next < spans.length && chars < limits.sliceBytesMax;) {
      const index = (this.#progress[0] = next++);
      const schema = schemas[spans[3 * index + 2] as number] as ReadJob["schemas"][number];
      if (schema === null) continue;
      try {
        if (typeof schema === "string") refuse(schema);
        const { format, parsed } = this.#loaded[schema.key] as Loaded;
        const at = spans[3 * index] as number;
        const end = spans[3 * index + 1] as number;
        const payload = { bytes, at, end, indexes: schema.indexes };
        if (goal === "check") format.check(parsed, payload);
        else {
          checkDecodedLength(end - at);
          const json = format.decode(parsed, payload);
          checkDecodedLength(json.length);
          outcomes.push([index, json]);
          chars += json.length;
        }
      } catch (caught) {
        outcomes.push([index, problemOf(caught)]);
      }
      if (performance.now() >= endsAtMs) break;
    }
    return { next, outcomes };
  }
}
