/** Describes the messages of the proto files as plain data, without the protobuf library. */

/** A `newRecord` is a `log.v1.Record` that a client appends, and a `record` is one read from the log. */
export type FieldType =
  | "bool"
  | "bytes"
  | "double"
  | "enum"
  | "int64"
  | "map"
  | "message"
  | "newRecord"
  | "oneof"
  | "record"
  | "string"
  | "uint32"
  | "uint64";

export interface Field {
  /** The field's qualified name in the proto file, such as `WorkSettings.lease_ms`. */
  readonly key: string;
  /** The protobuf field number. A `oneof` has the number of its first member. */
  readonly number: number;
  /** The field's names in TypeScript and in JSON. */
  readonly name: string;
  readonly json: string;
  readonly type: FieldType;
  readonly isList?: boolean;
  /** The name of the embedded message's shape. For a `oneof`, the shape that lists its members. */
  readonly message?: string;
  /** The name of the protobuf message that wraps the list as its only field. */
  readonly wrapper?: string;
  /** The strings (*words*) for the values of an `enum`, starting at 1, or at 0 if `hasZeroWord` is set. */
  readonly words?: readonly string[];
  readonly hasZeroWord?: boolean;
  /**
   * The value that replaces an empty `string`, or an `enum` number that has no entry in `words`. Without `fallback`, an
   * unknown enum number is an error.
   */
  readonly fallback?: string;
  /**
   * A message without this field is invalid. The protobuf decoder enforces this only if `absent` is also set; otherwise
   * it reads a missing field as zero or empty.
   */
  readonly isRequired?: boolean;
  /** The field has explicit presence: protobuf distinguishes zero from unset. */
  readonly isOptional?: boolean;
  /** How an unset field appears to the application. Default: as zero or an empty value. */
  readonly absent?: "null" | "undefined" | "omitted";
  /** The application's type differs from the type in the proto file, so each codec needs a conversion. */
  readonly isConverted?: boolean;
  /** A measured time in a response. It can be fractional, and is rounded down for protobuf. */
  readonly isMeasured?: boolean;
  /** A delay in a request. Although its type is unsigned, a negative number is accepted, and means 0. */
  readonly isDelay?: boolean;
  /**
   * The allowed range of a numeric field. The minimum defaults to 0. `notBelow` names another field of the same
   * message, whose value then serves as the minimum.
   */
  readonly min?: number;
  readonly max?: number;
  readonly notBelow?: string;
  /** A string that JSON input can use as the field's value to mean that the field is unset. */
  readonly wordForAbsent?: string;
  /** JSON omits the field if it is false or an empty list. */
  readonly isSparse?: boolean;
  /** If true, an undefined value is written as `null` in JSON. */
  readonly isNullInJson?: boolean;
  /** The JSON object omits the field, because it is a query parameter or exists only in gRPC. */
  readonly isNotInJson?: boolean;
}

/**
 * The compact form of a `Field` in the generated table. Browsers load that table, so it omits every property that can
 * be derived from `protoName`.
 */
export type FieldRow = readonly [
  number: number,
  protoName: string,
  type: FieldType,
  rest?: Partial<Field>,
];

/** The names of a method's request and response shapes. */
export interface Signature {
  readonly request: string;
  readonly response: string;
  /** The application receives the response's only field instead of the whole response. */
  readonly isUnwrapped?: boolean;
}

/** A message as the application sees it, or as parsed JSON. */
export type Plain = Readonly<Record<string, unknown>>;
