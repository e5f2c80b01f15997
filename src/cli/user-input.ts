/** Checks the paths, environment variables and arguments that users type. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import type { Command } from "commander";
import { checkTyped, expandPath, misconfigured, ProglogError } from "#base";
import type { Host } from "./host.ts";

/** Expands `~` in a path. Throws `CONFIGURATION` with the flag or variable `name` if the text cannot be a path. */
export function typedPath(text: string, name = "the path"): string {
  return named(name, () => expandPath(text, { home: homedir, exists: existsSync }));
}

/**
 * The value of an environment variable. An empty value counts as unset, because Compose files and charts leave unused
 * variables empty. Throws `CONFIGURATION` for a value that `checkTyped` rejects.
 */
export function variable(
  env: Host["env"],
  name: string,
  { isSecret = false }: { readonly isSecret?: boolean } = {},
): string | undefined {
  return named(name, () => checkTyped(env[name] ?? "", { isSecret })) || undefined;
}

/** Reads a file path from the environment variable `name`. Returns undefined if the variable is unset or empty. */
export function pathVariable(env: Host["env"], name: string): string | undefined {
  return typedPath(env[name] ?? "", name) || undefined;
}

/**
 * For a command that stores its arguments. Node has already decoded them, and has replaced each byte that is not UTF-8
 * with U+FFFD.
 */
export function checkArgumentsAreUtf8(command: Command): void {
  if (command.parent?.args.some((text) => text.includes("\uFFFD")) === true) {
    command.error("error: an argument is not UTF-8 text: convert it to UTF-8");
  }
}

function named(name: string, read: () => string): string {
  try {
    return read();
  } catch (cause) {
    throw misconfigured(`${name}: ${ProglogError.from(cause).message}`);
  }
}
