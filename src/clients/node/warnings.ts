import { Warnings } from "#base";

/** Emits a process warning of the type `ProglogWarning`. */
export function warn(text: string): void {
  process.emitWarning(text, "ProglogWarning");
}

export function processWarnings(): Warnings {
  return new Warnings(warn);
}

export const warnings: Warnings = processWarnings();
/**
 * Each `Warnings` instance emits a limited number of warnings. Warnings about fields use their own instance, so that
 * records with many distinct field names cannot suppress other warnings.
 */
const fieldWarnings = processWarnings();

export function warnOfIgnoredFields(record: unknown): void {
  fieldWarnings.ofFields(record, "client.topic");
}
