import type { Place } from "./lab.ts";
import type { Ending } from "./program.ts";

/** `EX_IOERR`: the exit code of a server whose disk failed. */
export const IO_FAILED = 74;

/** Whether a server that has ended by itself may be restarted, as a supervisor would, without failing the run. */
export function isKnownEnding(
  server: Pick<Place, "isRelease" | "hasFlippedBits">,
  how: Ending | undefined,
  lastWords: string,
): boolean {
  // A truncation can make a damaged segment the active one, and only a restart repairs that.
  const needsRestart = how === IO_FAILED && lastWords.includes("restart the server to repair it");
  // Release 0.9.0 crashes if a queue is deleted during a lookup of its jobs.
  const lacksTopic = how === 1 && lastWords.includes("code: 'UNKNOWN_LOG'");
  return (server.hasFlippedBits && needsRestart) || (server.isRelease && lacksTopic);
}
