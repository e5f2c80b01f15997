import type { Context } from "../run.ts";

/** A warning that programs must not miss either: with `--json` it is a JSON line on standard error. */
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
