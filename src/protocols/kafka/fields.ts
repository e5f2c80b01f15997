/**
 * Tables that describe messages, and the types of these messages.
 *
 * A table is plain data, `{ name: "string", partitions: { array: "int32", since: 4 } }`, and not
 * built by functions: the package is compiled with `isolatedDeclarations`, which infers the types of
 * exported literals but not those of calls.
 */
import type { Records } from "./wire.ts";

interface DecodedValues {
  readonly int8: number;
  readonly int16: number;
  readonly uint16: number;
  readonly int32: number;
  readonly int64: number;
  readonly float64: number;
  readonly boolean: boolean;
  readonly uuid: string;
  readonly string: string;
  readonly bytes: Uint8Array;
  readonly records: Uint8Array;
}

interface EncodedValues extends Omit<DecodedValues, "records"> {
  readonly records: Records;
}

export type Scalar = keyof DecodedValues;

/** The attributes of a field: which message versions have it, and its default value in the other versions. */
interface Marks {
  /** The first version with the field. */
  readonly since?: number;
  /** The last version with the field. */
  readonly until?: number;
  /** The first version in which the field can be null. */
  readonly nullableSince?: number;
  /** Tagged fields are optional in all versions that have them. */
  readonly tag?: number;
  /**
   * The value in versions without the field, and when the sender omits the field. If there is no
   * default, the sender must set the field, and versions without it have 0, false or an empty value.
   */
  readonly default?: number | boolean | string | null | readonly [];
}

interface ScalarField extends Marks {
  readonly type: Scalar;
}

interface ArrayField extends Marks {
  readonly array: Scalar | Fields;
}

interface StructField extends Marks {
  readonly struct: Fields;
}

/** A scalar field without attributes is written as just its type name. */
export type Field = Scalar | ScalarField | ArrayField | StructField;

/** The fields of a message or a part of it, in the order of the protocol. */
export interface Fields {
  readonly [name: string]: Field;
}

interface Tagged {
  readonly tag: number;
}

interface Defaulted {
  readonly default: unknown;
}

/** A message as it is read. Only tagged fields can be missing. */
export type Decoded<Table> = MessageOrAny<Table, DecodedValues, Tagged>;

/** A message as it is written. Fields with a default can be omitted. */
export type Encodable<Table> = MessageOrAny<Table, EncodedValues, Tagged | Defaulted>;

/**
 * The message type that a field table describes. If the field names are not known at compile time, as for the elements
 * of `APIS`, this is an untyped record.
 */
type MessageOrAny<Table, Values, Optional> = string extends keyof Table
  ? Readonly<Record<string, unknown>>
  : Message<Table, Values, Optional>;

type Message<Table, Values, Optional> = {
  readonly [Name in keyof Table as Table[Name] extends Optional ? never : Name]: ValueOf<
    Table[Name],
    Values,
    Optional
  >;
} & {
  readonly [Name in keyof Table as Table[Name] extends Optional ? Name : never]?:
    ValueOf<Table[Name], Values, Optional> | undefined;
};

type ValueOf<Type, Values, Optional> =
  | (Type extends { readonly nullableSince: number } ? null : never)
  | (Type extends keyof Values
      ? Values[Type]
      : Type extends { readonly type: infer Name extends keyof Values }
        ? Values[Name]
        : Type extends { readonly array: infer Element }
          ? readonly ElementOf<Element, Values, Optional>[]
          : Type extends { readonly struct: infer Table }
            ? Message<Table, Values, Optional>
            : never);

type ElementOf<Element, Values, Optional> = Element extends keyof Values
  ? Values[Element]
  : Message<Element, Values, Optional>;
