/** What the scripts in TypeScript use of `packed-manual.mjs`. */
export function shortenManual(folder: string): void;
