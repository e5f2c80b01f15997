import { sizeInWords } from "./sizes.ts";

/** With the figures, the line fits a terminal of 60 columns. A longer one could not be overwritten. */
const BAR_CHARS = 20;

/** `[#####---------------]  25 %  1.2 GiB  96.0 MiB/s`. `share` is from 0 to 1. */
export function progressBar(share: number, doneBytes: number, elapsedMs: number): string {
  const done = Math.min(share, 1) || 0;
  const bar = "#".repeat(Math.floor(done * BAR_CHARS)).padEnd(BAR_CHARS, "-");
  const percent = String(Math.floor(100 * done)).padStart(3);
  const rate = sizeInWords(Math.round((1000 * doneBytes) / Math.max(elapsedMs, 1)));
  return `[${bar}] ${percent} %  ${sizeInWords(doneBytes)}  ${rate}/s`;
}
