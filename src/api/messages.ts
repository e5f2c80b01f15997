/** Encodes and decodes infrequent messages with the generated code. */
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";
import { ProglogError } from "../base/index.ts";
import { create, fromBinary, toBinary } from "./schemas.ts";

export function encode<T extends DescMessage>(schema: T, message: MessageInitShape<T>): Buffer {
  const bytes = toBinary(schema, create(schema, message));
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** Throws `INVALID_ARGUMENT`. */
export function decode<T extends DescMessage>(schema: T, bytes: Uint8Array): MessageShape<T> {
  try {
    return fromBinary(schema, bytes, { readUnknownFields: false });
  } catch (cause) {
    throw new ProglogError("INVALID_ARGUMENT", "malformed message", { cause });
  }
}

/** Converts a 64-bit number. Throws `INVALID_ARGUMENT` if it is not a safe integer. */
export function safe(value: bigint, name: string): number {
  const number = Number(value);
  if (Number.isSafeInteger(number)) return number;
  throw new ProglogError("INVALID_ARGUMENT", `${name} is not a safe integer: ${value.toString()}`);
}

/** A request with the name of its log. */
export type Named<T> = T & { readonly log: string };

/** The codecs of a method that is called rarely. */
interface MethodCodec<Request, Response> {
  readonly encodeRequest: (request: Named<Request>) => Buffer;
  readonly decodeRequest: (bytes: Uint8Array) => Named<Request>;
  readonly encodeResponse: (response: Response) => Buffer;
  readonly decodeResponse: (bytes: Uint8Array) => Response;
}

/**
 * What an operator's method is about: the `cluster`, consumer `groups`, the `records` or the retention
 * of the topic in the field `log`, or a `topic` itself. Except for `records`, `log` names the whole log.
 */
type MethodScope<Request> =
  | { readonly scope: "cluster" | "groups" | "records" }
  | {
      readonly scope: "topic";
      readonly topicOf: (request: Request) => string;
      /** Whether it may be a topic in which the server stores its own state. */
      readonly allowsInternal: boolean;
    };

/** A row of the table of the operator's methods. */
export type MethodRow<Request, Response> = MethodCodec<Request, Response> &
  MethodScope<Request> & {
    /** Only changes are logged: monitoring can repeat the other calls often. */
    readonly changes: boolean;
  };
