/**
 * A generic protobuf codec, driven by a description of each message type.
 *
 * A message's *shape* is its list of fields, which `npm run generate` derives from the proto file. A file such as
 * `work-codec.ts` supplies the *rules*: list limits, and conversions for fields whose application type differs from
 * their wire type. `plan.ts` combines the shape and the rules into a *plan*, which `encoder.ts` and `decoder.ts`
 * interpret.
 */
import { ElementBudget } from "#base";
import type { Messages } from "#api/methods";
import { ProtoReader } from "../protobuf.ts";
import { countElements } from "./count.ts";
import { MessageDecoder } from "./decoder.ts";
import { MessageEncoder } from "./encoder.ts";
import { planOf } from "./plan.ts";
import type { CodecRules, MessagePlan } from "./plan-types.ts";

/** Any field can be left out. Properties that are not fields of the message are ignored. */
type Encodable<T> = T extends Date | Error | Uint8Array | string | number | boolean | null
  ? T
  : T extends readonly (infer Item)[]
    ? readonly Encodable<Item>[]
    : { readonly [Name in keyof T]?: Encodable<T[Name]> | undefined };

/** Throws `INVALID_ARGUMENT` for a value that its field cannot hold. */
export type Encoder<Name extends keyof Messages> = (message: Encodable<Messages[Name]>) => Buffer;

/**
 * Decodes a message. Throws `INVALID_ARGUMENT` if it is malformed or exceeds a limit. Numeric ranges are not checked.
 *
 * `budget` limits the number of decoded elements, such as list items. If it is omitted, requests get the default limit.
 * Responses are then unlimited, because their size grows with the stored data.
 */
export type Decoder<Name extends keyof Messages> = (
  bytes: Uint8Array,
  budget?: ElementBudget,
) => Messages[Name];

interface UntypedCodec {
  readonly encode: (message: object) => Buffer;
  readonly decode: (bytes: Uint8Array, budget?: ElementBudget) => unknown;
}

export function codecOf<Name extends keyof Messages>(
  message: Name,
  rules: CodecRules = {},
): { readonly encode: Encoder<Name>; readonly decode: Decoder<Name> } {
  const { encode, decode } = untypedCodecOf(message, rules);
  return { encode, decode: decode as Decoder<Name> };
}

/** The plan is built on first use, because a process uses only a few message types. */
export function untypedCodecOf(message: string, rules: CodecRules): UntypedCodec {
  const isRequest = message.endsWith("Request");
  let plan: MessagePlan | undefined;
  return {
    encode: (value) => new MessageEncoder().encode((plan ??= planOf(message, rules)), value),
    decode(bytes, budget = isRequest ? new ElementBudget() : undefined) {
      plan ??= planOf(message, rules);
      // Each element (list item, map entry or header) takes at least one byte. So counting them can be skipped if the
      // message has no more bytes than the number of elements that the budget still allows.
      if (budget !== undefined && bytes.length > budget.remaining) {
        countElements(plan, new ProtoReader(bytes), budget);
      }
      return new MessageDecoder(plan.isLenient).decode(plan, new ProtoReader(bytes));
    },
  };
}
