import { below } from "../../../src/base/index.ts";
import type { Random } from "../../../src/base/index.ts";

/** A request of an allowed size with too many elements. */
export interface Inflated {
  readonly name: string;
  readonly decode: () => unknown;
  /** Default: the error of any limit. */
  readonly error?: RegExp | undefined;
}

/** The length of a list. With "fill", the list takes all bytes of the message. */
export type Length = number | "fill";

/**
 * The lengths of nested lists, outermost first. Each of them fills the message once. The lists inside it
 * are short enough for their own limits, so only a count across lists can reject the message.
 */
export function* lengthsOf(random: Random, depth: number): Generator<Length[], void> {
  for (let filling = 0; filling < depth; filling++) {
    yield Array.from({ length: depth }, (_, level) => {
      if (level <= filling) return level === filling ? "fill" : 1;
      return level === depth - 1 ? 500 + below(random, 500) : 1 + below(random, 10);
    });
  }
}

export function repeat(item: Uint8Array, length: Length, bytesMax: number): Uint8Array {
  if (length === 1) return item;
  const count = length === "fill" ? Math.floor(bytesMax / item.length) : length;
  return Buffer.alloc(count * item.length, item);
}
