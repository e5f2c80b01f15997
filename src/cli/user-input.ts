/** Parses user input in flags, arguments and environment variables: removes quotes and spaces, and expands `~`. */
import { existsSync } from "node:fs";
import { homedir } from "node:os";
import { asMeant, misconfigured, pathAsMeant, ProglogError } from "#base";
import type { Host } from "./host.ts";

/** Parses a path. Throws `CONFIGURATION` with the flag or variable `name` if the text cannot be a path. */
export function typedPath(text: string, name = "the path"): string {
  try {
    return pathAsMeant(text, { home: homedir, exists: existsSync });
  } catch (cause) {
    throw misconfigured(`${name}: ${ProglogError.from(cause).message}`);
  }
}

/**
 * The value of an environment variable. An empty value counts as unset, because Compose files and charts leave unused
 * variables empty.
 */
export function variable(env: Host["env"], name: string): string | undefined {
  const value = asMeant(env[name] ?? "");
  return value === "" ? undefined : value;
}

/** Reads a file path from the environment variable `name`. Returns undefined if the variable is unset or empty. */
export function pathVariable(env: Host["env"], name: string): string | undefined {
  return variable(env, name) === undefined ? undefined : typedPath(env[name] ?? "", name);
}
