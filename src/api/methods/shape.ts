/** Describes the messages of the proto file as plain data, without the library of protobuf. */

export interface Field {
  /** Its names in TypeScript, in the code that protobuf generates, and in JSON. */
  readonly name: string;
  readonly wire: string;
  readonly json: string;
  /** `position` is the `oneof` of a reset, and `severity` a `bool` that programs get as a word. */
  readonly type:
    | "bool"
    | "bytes"
    | "double"
    | "enum"
    | "map"
    | "message"
    | "position"
    | "severity"
    | "string"
    | "uint32"
    | "uint64";
  readonly isList?: boolean;
  /** The name of the shape, for the type `message`. */
  readonly message?: string;
  /** For the type `enum`: its values from 1 on, and what other values mean. Without `fallback`, they are errors. */
  readonly words?: readonly string[];
  readonly fallback?: string;
  /** A request without the field is invalid. */
  readonly isRequired?: boolean;
  /** Protobuf tells a zero from no value. */
  readonly isOptional?: boolean;
  /** What a program gets if the field has no value. Default: zero, or what is empty. */
  readonly absent?: "null" | "undefined" | "omitted";
  /** A time in an answer. It can have a fraction, which protobuf does not carry. */
  readonly isMeasured?: boolean;
  /** In JSON, this word means the same as no value. */
  readonly wordForAbsent?: string;
}

/** The names of the shapes of a method. */
export interface Signature {
  readonly request: string;
  readonly response: string;
  /** Programs get the only field of the response in its place. */
  readonly isUnwrapped?: boolean;
}

/** A message as programs see it, or its JSON. */
export type Plain = Readonly<Record<string, unknown>>;
