/**
 * Limits the memory of a decoded message. A limit on the encoded size is not enough: an *element*, such as an item of a
 * list or a header, can take two bytes on the wire and two hundred on the heap.
 */
import { invalid } from "./errors.ts";
import type { ProglogError } from "./errors.ts";
import { requestElementsMax } from "./limits.ts";

export interface ElementLimit {
  readonly max: number;
  readonly error: () => ProglogError;
}

/** A limit for all lists of a request together. */
export function requestElementLimit(max: number): ElementLimit {
  const message = `the request has more than ${max} elements (list items, map entries and headers): split it into smaller requests`;
  return { max, error: () => invalid(message) };
}

const DEFAULT_LIMIT = /* @__PURE__ */ requestElementLimit(requestElementsMax);

/** Counts the elements of one message, at any depth. */
export class ElementBudget {
  readonly #limit: ElementLimit;
  #spent = 0;

  constructor(limit: ElementLimit = DEFAULT_LIMIT) {
    this.#limit = limit;
  }

  get spent(): number {
    return this.#spent;
  }

  get remaining(): number {
    return this.#limit.max - this.#spent;
  }

  /** Counts elements against the limit, and throws if they exceed it. Call this before allocating the elements. */
  spend(count = 1): void {
    this.#spent += count;
    if (this.#spent > this.#limit.max) throw this.#limit.error();
  }
}

/**
 * Like `JSON.parse`, but throws `INVALID_ARGUMENT` if the text has more elements than the default `ElementBudget`
 * allows. Invalid JSON still throws `SyntaxError`.
 */
export function parseBoundedJson(text: string): unknown {
  const budget = new ElementBudget();
  if (text.length > budget.remaining) scanJsonElements(text, () => budget.spend());
  return JSON.parse(text);
}

/**
 * Calls `visit` for each opening bracket and each comma outside of strings. This lets callers enforce limits on nesting
 * and element count before calling `JSON.parse`, which cannot be stopped once it has started.
 */
export function scanJsonElements(text: string, visit: (depth: number) => void): void {
  let depth = 0;
  for (let at = 0; at < text.length; at++) {
    const char = text[at];
    if (char === '"') {
      for (at++; at < text.length && text[at] !== '"'; at++) if (text[at] === "\\") at++;
    } else if (char === "]" || char === "}") {
      depth--;
    } else if (char === "[" || char === "{") {
      visit(++depth);
    } else if (char === ",") {
      visit(depth);
    }
  }
}
