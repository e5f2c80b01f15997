/** Methods that return the parts of a record as text or JSON. */
import { ProglogError } from "../errors.ts";
import { readError } from "../read-error.ts";
import type { TopicPartition } from "../topic.ts";
import { getUtf8 } from "../utf8.ts";

interface Data {
  /** Absent for a delayed record that is still pending. */
  readonly offset?: number;
  readonly value: Uint8Array | null;
}

interface Labels {
  readonly key: Uint8Array | null;
  readonly headers: readonly { readonly key: string; readonly value: Uint8Array | null }[];
}

/** The methods of a record that was read. Call them on the record: `record.text()`. */
export interface ValueReader {
  /** The value as UTF-8. Invalid bytes become U+FFFD, and null becomes the empty string. */
  text(this: Data): string;
  /**
   * The value parsed as JSON. The type in `json<Order>()` is not checked; use `typed(json(schema))`
   * to check it. Throws `INVALID_ARGUMENT` if the value is null or not JSON.
   */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the caller's type
  json<T = unknown>(this: Data): T;
  /** The key, decoded like `text()`. Without a key, it is the empty string. */
  keyText(this: Labels): string;
  /** The last header with this name, decoded like `text()`. Undefined if there is none. */
  headerText(this: Labels, name: string): string | undefined;
}

function textOf(bytes: Uint8Array | null): string {
  return bytes === null ? "" : getUtf8(bytes, 0, bytes.length);
}

function readText(this: Data): string {
  return textOf(this.value);
}

function readKey(this: Labels): string {
  return textOf(this.key);
}

function readHeader(this: Labels, name: string): string | undefined {
  const header = this.headers.findLast(({ key }) => key === name);
  return header && textOf(header.value);
}

function readJson(this: Data): unknown {
  const { offset, value } = this;
  try {
    if (value === null) throw new Error("its value is null");
    return JSON.parse(new TextDecoder("utf-8", { fatal: true }).decode(value));
  } catch (cause) {
    const which = offset === undefined ? "the record" : `the record at offset ${offset}`;
    const message = `${which} is not JSON: ${ProglogError.from(cause).message}`;
    const details = offset === undefined ? {} : { offset: String(offset) };
    throw readError(new ProglogError("INVALID_ARGUMENT", message, { cause, details }));
  }
}

/**
 * Adds the methods to a record, as non-enumerable properties. The record therefore still equals an
 * object literal with the same data, because strict comparisons consider only enumerable properties
 * and the prototype.
 */
export function readable<R extends Data & Labels>(record: R): R & ValueReader {
  Object.defineProperty(record, "text", { value: readText, writable: true, configurable: true });
  Object.defineProperty(record, "json", { value: readJson, writable: true, configurable: true });
  Object.defineProperty(record, "keyText", { value: readKey, writable: true, configurable: true });
  Object.defineProperty(record, "headerText", {
    value: readHeader,
    writable: true,
    configurable: true,
  });
  return record as R & ValueReader;
}

/** Adds `topic` and `partition` to a record. They are non-enumerable, so that deep equality checks ignore them. */
export function located<R extends object>(
  record: R,
  { topic, partition }: TopicPartition,
): R & TopicPartition {
  Object.defineProperty(record, "topic", { value: topic, writable: true, configurable: true });
  Object.defineProperty(record, "partition", {
    value: partition,
    writable: true,
    configurable: true,
  });
  return record as R & TopicPartition;
}
