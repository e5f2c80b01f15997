import { Warnings } from "#base";

/** Emits a process warning of the type `ProglogWarning`. */
export function warn(text: string): void {
  process.emitWarning(text, "ProglogWarning");
}

export function processWarnings(): Warnings {
  return new Warnings(warn);
}

export const warnings: Warnings = processWarnings();
/** Apart from the others, so that records with ever new fields do not use up their limit. */
const fieldWarnings = processWarnings();

export function warnOfIgnoredFields(record: unknown): void {
  fieldWarnings.ofFields(record, "client.topic");
}
