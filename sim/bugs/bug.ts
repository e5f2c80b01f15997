import type { Subject } from "../outcome.ts";

/** A run of the simulator, or a script. */
export type Trial =
  | {
      readonly by: "sim";
      readonly subject: Subject;
      readonly seed: number;
      readonly replicas: number;
      readonly minutes: number;
    }
  /** A script of `sim/scenarios`. */
  | { readonly by: "scenario"; readonly name: string };

/** The trial that finds a bug, and the rule that the bug must break in it (see `brokenRule`). */
export type Finder = Trial & { readonly rule: string };

/**
 * A mistake as a substitution in one source file. It is not in `src/`: the simulator is loaded with the
 * changed file.
 */
export interface Mistake {
  readonly name: string;
  /** From the root of the repository. */
  readonly file: string;
  /** Occurs exactly once in the file. */
  readonly find: string;
  readonly replace: string;
  /** A second substitution in the file, which turns off a guard against the first one. */
  readonly unguarded?: Pick<Mistake, "find" | "replace">;
  /** The effect, as `--list-bugs` prints it. */
  readonly why: string;
}

/** A mistake, and what finds it. */
export interface Bug extends Mistake {
  readonly foundBy: Finder;
}
