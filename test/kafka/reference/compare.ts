import type { Answers } from "./interview.ts";

/** Accepted differences with one reason: by question and by the last name of a field, Kafka's value and ours. */
export interface Reason {
  readonly reason: string;
  readonly differences: Readonly<
    Record<string, Readonly<Record<string, readonly [unknown, unknown]>>>
  >;
}

/** Instead of a long value. */
export const ANY = "any value";
/** The name of a difference between whole answers. */
const WHOLE = "answer";
/** Instead of the name of a list: the values are its lengths. */
const LENGTH = "length";

interface Found {
  readonly question: string;
  readonly field: string;
  readonly kafka: unknown;
  readonly proglog: unknown;
}

/**
 * Compares the answers of two servers. Returns a line for each difference that is not listed, and for each
 * listed one that does not occur.
 */
export function unexplained(
  kafka: Answers,
  proglog: Answers,
  reasons: readonly Reason[],
): string[] {
  const titles = new Set([...Object.keys(kafka), ...Object.keys(proglog)]);
  const found = [...titles].flatMap((question) =>
    differencesOf(question, WHOLE, kafka[question], proglog[question]),
  );
  const listed = reasons.flatMap(({ differences }) =>
    Object.entries(differences).flatMap(([question, fields]) =>
      Object.entries(fields).map(([field, values]): Found => {
        return { question, field, kafka: values[0], proglog: values[1] };
      }),
    ),
  );
  const isListed = (each: Found): boolean => listed.some((one) => explains(one, each));
  const occurs = (one: Found): boolean => found.some((each) => explains(one, each));
  return [
    ...found.filter((each) => !isListed(each)).map(lineOf),
    ...listed.filter((one) => !occurs(one)).map((one) => `not any more: ${lineOf(one)}`),
  ];
}

function explains(listed: Found, found: Found): boolean {
  if (listed.question !== found.question) return false;
  if (listed.field === LENGTH) {
    const lengths = [found.kafka, found.proglog].map((list) => Array.isArray(list) && list.length);
    return isEqual(lengths, [listed.kafka, listed.proglog]);
  }
  return (
    listed.field === found.field.split(".").at(-1) &&
    (listed.kafka === ANY || isEqual(listed.kafka, found.kafka)) &&
    (listed.proglog === ANY || isEqual(listed.proglog, found.proglog))
  );
}

function isEqual(a: unknown, b: unknown): boolean {
  return JSON.stringify(a) === JSON.stringify(b);
}

/** The innermost fields that differ. Lists of another length differ as a whole. */
function differencesOf(question: string, field: string, kafka: unknown, proglog: unknown): Found[] {
  // An error of ours may have a text where Kafka's has none.
  if (isEqual(kafka, proglog) || (field.endsWith("rrorMessage") && kafka === null)) return [];
  const isComparable =
    isObject(kafka) &&
    isObject(proglog) &&
    Array.isArray(kafka) === Array.isArray(proglog) &&
    (!Array.isArray(kafka) || kafka.length === Object.keys(proglog).length);
  if (!isComparable) return [{ question, field, kafka, proglog }];
  const names = new Set([...Object.keys(kafka), ...Object.keys(proglog)]);
  return [...names].flatMap((name) =>
    differencesOf(question, `${field}.${name}`, kafka[name], proglog[name]),
  );
}

function isObject(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === "object" && value !== null;
}

function lineOf({ question, field, kafka, proglog }: Found): string {
  return `${question}: ${field} is ${textOf(kafka)} in Kafka and ${textOf(proglog)} here`;
}

function textOf(value: unknown): string {
  return value === undefined ? "nothing" : JSON.stringify(value);
}
