import { Warnings } from "#base";

export const warn = (text: string): void => process.emitWarning(text, "ProglogWarning");

export const warnings: Warnings = new Warnings(warn);
/** Apart from the others, so that records with ever new fields do not use up their limit. */
export const fieldWarnings: Warnings = new Warnings(warn);
