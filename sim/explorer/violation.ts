/** The checks of the explorer. `docs/internals/explorer.md` describes them. */
export type Rule =
  | "wrong-read"
  | "wrong-content"
  | "erased-bytes"
  | "false-damage"
  | "unrepaired"
  | "false-alarm"
  | "stopped"
  | "broken-hold"
  | "after-close"
  | "stray-file"
  | "stale-link"
  | "hang"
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
