import type { Context } from "../run.ts";

/** A warning that programs must not miss either: with `--json` it is a JSON line on standard error. */
export function notice({ terminal, json }: Pick<Context, "terminal" | "json">, text: string): void {
  if (json) terminal.json({ warning: text });
  else terminal.warn(text);
}
