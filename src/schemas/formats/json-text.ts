/** Parses and prints schemas that are written in JSON. */
import { randomUUID } from "node:crypto";
import { scanJsonElements } from "#base";
import { checkDepth, checkValueCount, reject } from "./format.ts";
import * as limits from "./limits.ts";

export type JsonObject = Record<string, unknown>;

const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** The prefix of a string that stands in for a large number. It is random, so that clients cannot forge it. */
const NUMBER_MARK = randomUUID();
const MARKED_NUMBER = new RegExp(`"${NUMBER_MARK}([^"]+)"`, "g");

export function isObject(value: unknown): value is JsonObject {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

export function isList(value: unknown): value is unknown[] {
  return Array.isArray(value);
}

export function isStrings(value: unknown): value is string[] {
  return isList(value) && value.every((item) => typeof item === "string");
}

/** Rejects JSON that would exhaust the heap or the stack if it were parsed. */
export function checkJsonSize(text: string, depthMax: number): void {
  let values = 0;
  scanJsonElements(text, (depth) => {
    checkDepth(depth, depthMax);
    checkValueCount(++values);
  });
}

export function parseJson(text: string): unknown {
  // Allow deeper JSON nesting than `schemaDepthMax`, because each nested type can add up to three levels of JSON.
  checkJsonSize(text, 4 * limits.schemaDepthMax);
  try {
    return JSON.parse(text);
  } catch (caught) {
    return reject(`it is not JSON: ${(caught as Error).message}`);
  }
}

/**
 * Parses JSON, but preserves numbers beyond 2^53, such as the default of a long, so that `printJson` prints them
 * exactly.
 */
export function parseExactly(text: string): unknown {
  const plain = parseJson(text);
  const marked = text.replace(STRING_OR_NUMBER, (token) =>
    Math.abs(Number(token)) > Number.MAX_SAFE_INTEGER ? `"${NUMBER_MARK}${token}"` : token,
  );
  return marked === text ? plain : JSON.parse(marked);
}

export function isLargeNumber(value: unknown): boolean {
  return typeof value === "string" && value.startsWith(NUMBER_MARK);
}

export function printJson(value: unknown): string {
  return JSON.stringify(value ?? null).replace(MARKED_NUMBER, "$1");
}

export function withSortedKeys(value: unknown): unknown {
  if (isList(value)) return value.map(withSortedKeys);
  if (!isObject(value)) return value;
  const keys = Object.keys(value).sort();
  return Object.fromEntries(keys.map((key) => [key, withSortedKeys(value[key])]));
}
