import { writeFileSync } from "node:fs";

/**
 * A wall clock that can be changed while a server runs. A module in the server's process, loaded
 * before the server, adds the offset in a file to the results of `Date.now`. The clock of the machine
 * is not changed, and nothing of this is in the package. The bundle bypasses the fake clocks of test
 * runners, but takes a bound function for the real one.
 */
const SHIFTED_DATE = `
  import { readFileSync } from "node:fs";
  const { now } = Date;
  let shiftMs = 0;
  const look = () => {
    try { shiftMs = Number(readFileSync(process.env.CHAOS_CLOCK_FILE, "utf8")) || 0; } catch {}
  };
  look();
  setInterval(look, 50).unref();
  Date.now = (() => now() + shiftMs).bind();
`;

/** The environment of a server whose clock is shifted by a file. */
export function clockEnvironment(file: string): Record<string, string> {
  const module = `data:text/javascript,${encodeURIComponent(SHIFTED_DATE)}`;
  return { CHAOS_CLOCK_FILE: file, NODE_OPTIONS: `--import=${module}` };
}

export function setClock(file: string, shiftMs: number): void {
  writeFileSync(file, String(shiftMs));
}
