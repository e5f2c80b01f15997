/** The rules that the explorer checks, each with what violates it. */
export type Rule =
  /** A read during the overlap returns a result that was wrong for its whole duration. */
  | "wrong-read"
  /** An idle or restarted log matches no order of the acknowledged and unfinished changes. */
  | "wrong-content"
  /** A file has an erased value although no erasure is pending, or cleanup has finished. */
  | "erased-bytes"
  /** The log reports damage on a sound disk. */
  | "false-damage"
  /** `verify` finds damage after all repairs. */
  | "unrepaired"
  /** The log logs a warning on a sound disk. */
  | "false-alarm"
  /** The log stops although no call has failed. */
  | "stopped"
  /** A copy lacks a record that is under a hold. */
  | "broken-hold"
  /** The log uses the disk, or keeps a file open, after `close()` has returned. */
  | "after-close"
  /** A file belongs to no segment. */
  | "stray-file"
  /** `cold.list` contradicts a `.side` file. */
  | "stale-link"
  /** Work is blocked although no call is held, or loops without a pause. */
  | "hang"
  /** An operation, a start or a background task throws an unexpected error. */
  | "error";

export class Violation extends Error {
  readonly rule: Rule;

  constructor(rule: Rule, message: string) {
    super(message);
    this.rule = rule;
  }
}

/** Every error that is not a violation of a specific rule breaks the rule `error`. */
export function describeError(error: unknown): string {
  if (error instanceof Violation) return `${error.rule}: ${error.message}`;
  const { code, name, message } = error as NodeJS.ErrnoException;
  return `error: ${code ?? name}: ${message}`;
}
