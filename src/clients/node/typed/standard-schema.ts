import { describeValue, invalid } from "#base";
import { type Difference, isContainer, patched, type Path, valueAt } from "./json-value.ts";

/**
 * The part of Standard Schema (https://standardschema.dev, version 1) that is used here: a common
 * interface of validation libraries.
 */
export interface StandardSchema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly version: 1;
    readonly vendor: string;
    readonly validate: (value: unknown) => Validation<Output> | Promise<Validation<Output>>;
    /** Exists only for the compiler. */
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** A schema that can also describe itself (Standard JSON Schema). */
export interface StandardJsonSchema extends StandardSchema {
  readonly "~standard": StandardSchema["~standard"] & {
    readonly jsonSchema: { readonly input: (options: { readonly target: "draft-07" }) => unknown };
  };
}

export type Validation<Output> =
  { readonly value: Output; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

export interface Issue {
  readonly message: string;
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

type Types<Schema extends StandardSchema> = NonNullable<Schema["~standard"]["types"]>;
/** The type that a schema accepts. */
export type InputOf<Schema extends StandardSchema> = Types<Schema>["input"];
/** The type that a schema returns. */
export type OutputOf<Schema extends StandardSchema> = Types<Schema>["output"];

const ISSUES_SHOWN_MAX = 5;

/** One sentence with the problems and their paths. */
export function issuesOf(issues: readonly Issue[]): string {
  const shown = issues.slice(0, ISSUES_SHOWN_MAX).map((issue) => {
    const path = pathOf(issue);
    return path.length === 0 ? issue.message : `${path.join(".")}: ${issue.message}`;
  });
  const more = issues.length - shown.length;
  return shown.join("; ") + (more > 0 ? `; and ${more} more` : "");
}

export function pathOf({ path = [] }: Issue): Path {
  return Array.from(path, (part) => {
    const key = typeof part === "object" ? part.key : part;
    return typeof key === "number" ? key : String(key);
  });
}

export function valueOf(validation: Validation<unknown>): unknown {
  if (validation.issues === undefined) return validation.value;
  throw invalid(issuesOf(validation.issues));
}

/** Like `then`, but synchronous if the value is not a promise, because most schemas are synchronous. */
export function after<T, R>(
  value: T | Promise<T>,
  then: (value: T) => R | Promise<R>,
): R | Promise<R> {
  return value instanceof Promise ? value.then(then) : then(value);
}

/**
 * Validates parsed JSON, in which a `Date` has become a string. If the schema rejects such a string, validation is
 * retried with the `Date`.
 */
export function validateJson(
  schema: StandardSchema,
  value: unknown,
): Validation<unknown> | Promise<Validation<unknown>> {
  const standard = schema["~standard"];
  return after(standard.validate(value), (first) => {
    if (first.issues === undefined) return first;
    const dates: Difference[] = [];
    for (const issue of first.issues) {
      // Skip numeric fields, because coercion would turn the `Date` into a number.
      const { expected } = issue as { expected?: unknown };
      if (expected === "number" || expected === "bigint") continue;
      const path = pathOf(issue);
      addDates(valueAt(value, path), path, dates);
    }
    if (dates.length === 0) return first;
    return after(standard.validate(patched(value, dates)), (second) =>
      second.issues === undefined ? second : first,
    );
  });
}

const DATE_TEXT = /^(\d{4}|[+-]\d{6})-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/;
/** Limits recursion, because an invalid record can be nested arbitrarily deep. */
const DATE_DEPTH_MAX = 32;

/** Searches recursively for date strings, because a union's issue has the union's path, not the field's. */
function addDates(before: unknown, path: Path, dates: Difference[]): void {
  if (typeof before === "string" && DATE_TEXT.test(before)) {
    const date = new Date(before);
    if (date.toJSON() === before) dates.push({ path, before, after: date });
  } else if (isContainer(before) && path.length < DATE_DEPTH_MAX) {
    for (const name in before) addDates(before[name], [...path, name], dates);
  }
}

/** Throws if the argument is not a schema. Otherwise a worker would treat every record as invalid. */
export function checkStandardSchema(schema: Partial<StandardSchema> | null): void {
  if (typeof schema?.["~standard"]?.validate === "function") return;
  throw invalid(
    `json() expects a Standard Schema, such as z.object({ … }) from zod 3.24 or later, not ${describeValue(schema)}`,
  );
}
