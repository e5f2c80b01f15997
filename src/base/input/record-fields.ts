import { rejected } from "../errors.ts";
import { describeValue } from "./describe-value.ts";
import { didYouMean } from "./nearest.ts";
import { optionHint } from "./option-hints.ts";
import { timestampUnitProblem } from "./timestamp-unit.ts";

const FIELDS: readonly string[] = ["value", "key", "headers", "timestampMs"];
/** Fields that reads add to a record. They say where it came from, so an append of that record loses nothing. */
const FIELDS_OF_READ: readonly string[] = [
  "offset",
  "term",
  "topic",
  "partition",
  "isValid",
  "attempt",
];

/** Throws `INVALID_ARGUMENT` if an append would ignore one of the record's fields, or misread its timestamp. */
export function checkFields(given: unknown): void {
  // `checkRecordShape` has a better message for these.
  if (typeof given !== "object" || Array.isArray(given) || ArrayBuffer.isView(given)) return;
  const record = given as Record<string, unknown>;
  for (const name in record) {
    if (name === "value" || name === "key" || name === "headers") continue;
    if (name === "timestampMs") {
      const problem = timestampUnitProblem(name, record[name]);
      // The program has not chosen the timestamp of a record that it has read.
      if (problem !== undefined && !isRead(record)) throw rejected(problem);
    } else if (!(isRead(record) && FIELDS_OF_READ.includes(name))) {
      if (record[name] === undefined || !Object.hasOwn(record, name)) continue;
      throw rejected(`a record has no field ${describeValue(name)}${adviceFor(name)}`);
    }
  }
}

function isRead(record: object): boolean {
  return "offset" in record && "timestampMs" in record;
}

function adviceFor(name: string): string {
  if (name === "topic") return ": select the topic with topic(name)";
  if (name === "partition") return ": select the partition with topic(name, { partition })";
  const hint = optionHint("produce()", name);
  if (hint !== undefined) return `: ${hint}`;
  return `; its fields are ${FIELDS.join(", ")}.${didYouMean(name, FIELDS)}`;
}
