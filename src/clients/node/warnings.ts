import { Warnings } from "#base";

/** Emits a process warning of the type `ProglogWarning`. */
export function warn(text: string): void {
  process.emitWarning(text, "ProglogWarning");
}

export function processWarnings(): Warnings {
  return new Warnings(warn);
}

export const warnings: Warnings = processWarnings();
