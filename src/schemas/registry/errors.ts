/** The errors of Confluent's API. Clients match the prefixes of some messages, so those keep Confluent's wording. */
import { ProglogError } from "#base";

/** The first three digits are the HTTP status. */
const CODES = {
  malformed: 400,
  noRoute: 404,
  noSubject: 40401,
  noVersion: 40402,
  noSchema: 40403,
  subjectDeleted: 40404,
  subjectNotDeleted: 40405,
  versionDeleted: 40406,
  versionNotDeleted: 40407,
  noConfig: 40408,
  noMode: 40409,
  wrongMethod: 405,
  incompatible: 409,
  invalidRequest: 422,
  invalidSchema: 42201,
  invalidVersion: 42202,
  invalidLevel: 42203,
  invalidMode: 42204,
  notPermitted: 42205,
  referenced: 42206,
  otherId: 42207,
  invalidSubject: 42208,
  tooLarge: 42209,
} as const;

export function registryError(kind: keyof typeof CODES, message: string): ProglogError {
  return new ProglogError("INVALID_ARGUMENT", message, {
    details: { registry: String(CODES[kind]) },
  });
}

/** The code of an error from `registryError`; undefined for all others. */
export function registryCodeOf(error: unknown): string | undefined {
  return error instanceof ProglogError ? error.details["registry"] : undefined;
}

export function noSubject(subject: string): ProglogError {
  return registryError("noSubject", `Subject '${subject}' not found.`);
}

export function noSchema(): ProglogError {
  return registryError("noSchema", "Schema not found");
}

export function invalidSchema(reason: string): ProglogError {
  return registryError("invalidSchema", `Invalid schema: ${reason}`);
}

export function tooManyConflicts(): ProglogError {
  const message = "the request repeatedly conflicted with concurrent schema changes: retry it";
  return new ProglogError("UNAVAILABLE", message, { notAppended: true });
}
