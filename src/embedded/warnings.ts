import { Warnings } from "../base/index.ts";

const emit = (text: string): void => process.emitWarning(text, "ProglogWarning");

export const warnings: Warnings = new Warnings(emit);
/** Apart from the others, so that records with ever new fields do not use up their limit. */
export const fieldWarnings: Warnings = new Warnings(emit);
