import { Warnings } from "#base";

export const warn = (text: string): void => process.emitWarning(text, "ProglogWarning");

export const warnings: Warnings = new Warnings(warn);
/** Separate from `warnings`, so that records with many distinct field names do not exhaust its limit. */
export const fieldWarnings: Warnings = new Warnings(warn);
