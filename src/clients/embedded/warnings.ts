import { Warnings } from "#base";

export const warn = (text: string): void => process.emitWarning(text, "ProglogWarning");

export const warnings: Warnings = new Warnings(warn);
/**
 * Warnings about ignored record fields. A `Warnings` instance emits a limited number of warnings, so with a shared
 * instance, records with many distinct field names would suppress all other warnings.
 */
export const fieldWarnings: Warnings = new Warnings(warn);
