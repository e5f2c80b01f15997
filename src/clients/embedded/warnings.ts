import { Warnings } from "#base";

export const warn = (text: string): void => process.emitWarning(text, "ProglogWarning");

export const warnings: Warnings = new Warnings(warn);
