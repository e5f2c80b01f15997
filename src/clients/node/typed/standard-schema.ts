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
  const shown = issues.slice(0, ISSUES_SHOWN_MAX).map(({ message, path = [] }) => {
    const keys = path.map((part) => String(typeof part === "object" ? part.key : part));
    return keys.length === 0 ? message : `${keys.join(".")}: ${message}`;
  });
  const more = issues.length - shown.length;
  return shown.join("; ") + (more > 0 ? `; and ${more} more` : "");
}
