/** Reports the engine's row transitions, if the simulator was loaded with `watchedSource`. */
import type { Group } from "../../src/groups/consumers/core/index.ts";

type Transition = (...args: unknown[]) => unknown;

/** These exports of `transitions.ts` do not change a row by themselves. */
const HELPERS = ["mark", "keepOutcome"];
/** For the transitions that have several target states: the position of that argument. */
const STATE_ARGUMENTS: Readonly<Record<string, number>> = { hold: 1, end: 2 };

let marks = 0;
let listener: ((name: string) => void) | undefined;

/** Replaces the earlier listener. It gets names like `redrive` and `end.skipped`. */
export function onTransition(listen: typeof listener): void {
  listener = listen;
}

export function transitionsIn(source: string): string[] {
  const names = Array.from(source.matchAll(/^export function (\w+)/gm), ([, name]) => String(name));
  return names.filter((name) => !HELPERS.includes(name));
}

/** Changes the text of `transitions.ts`. `self` is the path of this file from there. */
export function watchedSource(source: string, self: string): string {
  const wrapped = ["mark", ...transitionsIn(source)].map(
    (name) => `${name} = watched("${name}", ${name});`,
  );
  return [`import { watched } from "${self}";`, source, ...wrapped].join("\n");
}

/** `divertEarly` leaves the mark to its caller. */
function stateIn([group, row]: unknown[]): string {
  return (group as Group).rows.stateOf(row as number);
}

/** A call counts only if it has changed a row. */
export function watched(name: string, transition: Transition): Transition {
  return (...args) => {
    const before = marks;
    const state = name === "divertEarly" && stateIn(args);
    const result = transition(...args);
    if (name === "mark") {
      marks += 1;
    } else if (marks > before || (state && state !== stateIn(args))) {
      listener?.(name);
      const at = STATE_ARGUMENTS[name];
      if (at !== undefined) listener?.(`${name}.${String(args[at])}`);
    }
    return result;
  };
}
