/** What the three formats have in common. */
import * as limits from "./limits.ts";

export type SchemaType = "AVRO" | "JSON" | "PROTOBUF";

/** Threads recognize a schema by the identity of this object, and parse it once. */
export interface Schema {
  readonly type: SchemaType;
  readonly text: string;
  readonly references: readonly { readonly name: string; readonly schema: Schema }[];
}

/** A key or value without its prefix. Readers move `at`. */
export interface Payload {
  readonly bytes: Buffer;
  at: number;
  readonly end: number;
  /** What follows the GUID, if a header names the schema: Protobuf's message indexes. */
  readonly indexes?: Uint8Array | undefined;
}

/**
 * What a comparison of JSON Schemas overlooks. "spelling" is the differences between the versions of a
 * library that generates schemas. "all" is also a new property of an open object.
 */
export type Leniency = "none" | "spelling" | "all";

/** Functions throw a `Refusal` for invalid input. */
export interface Format<Parsed> {
  parse(schema: Schema): Parsed;
  /** Describes a part of the schema that may be interpreted differently than its author intended. */
  doubt?(parsed: Parsed): string | undefined;
  /** The canonical text. With `isSorted`, elements whose order has no meaning are sorted. */
  print(parsed: Parsed, isSorted: boolean): string;
  /** Why the reader cannot read all that the writer can write. */
  compare(reader: Parsed, writer: Parsed, leniency: Leniency): string[];
  check(parsed: Parsed, payload: Payload): void;
  /** Returns JSON text. */
  decode(parsed: Parsed, payload: Payload): string;
}

export interface ParsedTexts {
  readonly canonical: string;
  readonly normalized: string;
  /** Why the schema is rejected as a new version, although it is usable. */
  readonly doubt?: string;
}

/** The names of fields, and the positions in lists. */
export type Path = (string | number)[];

export class Refusal extends Error {
  path: Path = [];
}

export function refuse(reason: string): never {
  throw new Refusal(reason);
}

/** Adds to the path while the stack unwinds, so that valid records cost no path. */
export function within(step: string | number, caught: unknown): unknown {
  if (caught instanceof Refusal) caught.path.unshift(step);
  return caught;
}

export function pathText(path: Path): string {
  const steps = path.map((step) => (typeof step === "number" ? `[${step}]` : `.${step}`));
  return steps.join("").replace(/^\./, "");
}

export function reasonAt(path: Path, reason: string): string {
  return path.length === 0 ? reason : `field "${pathText(path)}": ${reason}`;
}

export function checkDepth(depth: number, depthMax: number = limits.schemaDepthMax): void {
  if (depth > depthMax) refuse(`it has more than ${depthMax} levels of nesting`);
}

export function checkValueCount(count: number): void {
  if (count > limits.valuesMax) refuse(`it has more than ${limits.valuesMax} values`);
}

export function checkDecodedLength(chars: number): void {
  if (chars > limits.decodedCharsMax) refuse("its JSON is too long");
}

export function checkUnique(what: string, names: readonly (string | number)[]): void {
  const seen = new Set<string | number>();
  for (const name of names) {
    if (seen.has(name)) refuse(`the ${what} ${JSON.stringify(name)} is used twice`);
    seen.add(name);
  }
}

/** Memoizes a result per pair of types, so that the comparison of recursive types terminates. */
export class Pairs<Value> {
  readonly #values = new Map<object, Map<object, Value>>();

  /** While `compute` runs, the pair has the value `assumed`. */
  once(first: object, second: object, assumed: Value, compute: () => Value): Value {
    const values = this.#values.get(first) ?? new Map<object, Value>();
    this.#values.set(first, values);
    if (!values.has(second)) values.set(second, assumed).set(second, compute());
    return values.get(second) as Value;
  }
}
