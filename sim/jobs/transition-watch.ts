/** Reports the engine's row transitions, if the simulator was loaded with `watchedSource`. */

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

/** A call counts only if it has changed a row. */
export function watched(name: string, transition: Transition): Transition {
  return (...args) => {
    const before = marks;
    const result = transition(...args);
    if (name === "mark") {
      marks += 1;
    } else if (marks > before) {
      listener?.(name);
      const at = STATE_ARGUMENTS[name];
      if (at !== undefined) listener?.(`${name}.${String(args[at])}`);
    }
    return result;
  };
}
