import { warningsMax } from "../limits.ts";
import { rejectDelayField, rejectDelayOption } from "./misplaced-delay.ts";
import { nearest } from "./nearest.ts";
import { timestampWarning } from "./timestamp-unit.ts";
import { unknownOptions } from "./unknown-options.ts";

const FIELDS: readonly string[] = ["value", "key", "headers", "timestampMs"];
/** Fields that reads add to a record. They get no warning when a program appends a record that it has read. */
const FIELDS_OF_READ: readonly string[] = [
  "offset",
  "term",
  "topic",
  "partition",
  "isValid",
  "attempt",
];

/**
 * Warns about options and fields that are ignored. Each distinct warning is emitted only once. Throwing instead would
 * break existing programs, because released versions accepted such input.
 */
export class Warnings {
  readonly #emit: (text: string) => void;
  readonly #emitted = new Set<string>();

  constructor(emit: (text: string) => void) {
    this.#emit = emit;
  }

  /** Emits the warning, unless one with the same `key` was already emitted. Pass `key` if the text can vary. */
  once(text: string, key: string = text): void {
    if (!this.#isNew(key)) return;
    this.#emitted.add(key);
    this.#emit(text);
  }

  /**
   * Warns about each option that is not in `known`. `call` is the function name to show in the warning, such as
   * `connect()`. Allocates nothing if all options are known.
   */
  ofOptions(call: string, options: object, known: Readonly<Record<string, true>>): void {
    for (const name in options) {
      if (known[name] === true || !this.#isNew(`${call} ${name}`)) continue;
      if (Array.isArray(options)) {
        this.once(`${call} takes its options as an object, not an array. The array is ignored.`);
        return;
      }
      const value = (options as Record<string, unknown>)[name];
      const problem =
        Object.hasOwn(options, name) && unknownOptions(call, { [name]: value }, known);
      if (typeof problem !== "string") continue;
      const hint = didYouMean(name, Object.keys(known));
      this.once(`${problem}. The option is ignored.${hint}`, `${call} ${name}`);
    }
  }

  /**
   * Warns about unknown options of a call that appends immediately. Throws instead if an option appears to request a
   * delay.
   */
  ofAppendOptions(call: string, options: object, known: Readonly<Record<string, true>>): void {
    for (const name in options) {
      if (known[name] === true) continue;
      rejectDelayOption(call, name, (options as Record<string, unknown>)[name]);
    }
    this.ofOptions(call, options, known);
  }

  /**
   * Warns about unknown fields in a record, and about a timestamp in the wrong unit. Throws instead if a field appears
   * to request a delay. `topicCall`, such as `client.topic`, is the function that the warning recommends for a `topic`
   * or `partition` field.
   */
  ofFields(record: unknown, topicCall: string): void {
    if (typeof record !== "object" || Array.isArray(record) || ArrayBuffer.isView(record)) return;
    for (const name in record) {
      if (name === "value" || name === "key" || name === "headers") continue;
      if (name === "timestampMs") this.#checkTimestamp(record as Record<string, unknown>);
      else this.#checkField(record as Record<string, unknown>, name, topicCall);
    }
  }

  /** Returns the `create` option of `topic()`. An object counts as true, with a warning about its settings. */
  ofCreate(create: boolean | undefined): boolean | undefined {
    if (!create || typeof create !== "object") return create;
    this.once(
      'the settings in "create" are ignored: use createTopic(name, { ifMissing: true, … })',
    );
    return true;
  }

  /** A record with an offset is a copy, whose timestamp the program has not chosen. */
  #checkTimestamp(record: Record<string, unknown>): void {
    const text = timestampWarning("timestampMs", record["timestampMs"]);
    if (text !== undefined && !("offset" in record)) this.once(text, "timestampMs");
  }

  #checkField(record: Record<string, unknown>, name: string, topicCall: string): void {
    rejectDelayField(name, record[name]);
    const isRead = "offset" in record && "timestampMs" in record && FIELDS_OF_READ.includes(name);
    if (isRead || record[name] === undefined || !this.#isNew(`field ${name}`)) return;
    if (!Object.hasOwn(record, name)) return;
    let advice = `. Valid fields are ${FIELDS.join(", ")}.${didYouMean(name, FIELDS)}`;
    if (name === "topic") advice = `: use ${topicCall}(name)`;
    if (name === "partition") advice = `: use ${topicCall}(name, { partition })`;
    this.once(`the record field ${JSON.stringify(name)} is ignored${advice}`, `field ${name}`);
  }

  #isNew(key: string): boolean {
    return this.#emitted.size < warningsMax && !this.#emitted.has(key);
  }
}

/** Returns ` Did you mean "…"?` for appending to a message, or an empty string if no known word is similar. */
export function didYouMean(word: string, known: Iterable<string>): string {
  const similar = nearest(word, known);
  return similar === undefined ? "" : ` Did you mean "${similar}"?`;
}
