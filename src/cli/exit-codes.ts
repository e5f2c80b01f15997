import type { ErrorCode } from "#base";

/** Exit codes of the process. They never change, because scripts depend on them. */
export const EXIT = {
  done: 0,
  failed: 1,
  usage: 2,
  /** A port or a data directory is in use. */
  taken: 69,
  disk: 74,
  /** This server was removed from its cluster. */
  removed: 77,
  /** An invalid setting, or a file of an unknown format. */
  configuration: 78,
  /** Ended by a signal: 128 + its number. */
  hangup: 129,
  interrupted: 130,
  terminated: 143,
} as const;

const BY_ERROR: Readonly<Partial<Record<ErrorCode, number>>> = {
  LOCKED: EXIT.taken,
  ADDRESS_IN_USE: EXIT.taken,
  STORAGE_FAILED: EXIT.disk,
  REMOVED: EXIT.removed,
  UNSUPPORTED_FORMAT: EXIT.configuration,
  CONFIGURATION: EXIT.configuration,
};

/** The exit code for an error. The default is `EXIT.failed`. */
export function exitCodeOf(code: ErrorCode): number {
  return BY_ERROR[code] ?? EXIT.failed;
}
