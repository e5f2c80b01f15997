import type { Context } from "../run.ts";

/** Prints a warning on stderr. With `--json` it is a JSON line, so that programs see it too. */
export function notice({ terminal, json }: Pick<Context, "terminal" | "json">, text: string): void {
  if (json) terminal.json({ warning: text });
  else terminal.warn(text);
}

/** A `notice` that is printed only at the first call. */
export function noticeOnce(context: Pick<Context, "terminal" | "json">): (text: string) => void {
  let isSaid = false;
  return (text) => {
    if (!isSaid) notice(context, text);
    isSaid = true;
  };
}
