import { readFileSync } from "node:fs";
import { join } from "node:path";
import { compileFunction } from "node:vm";
import { transform } from "esbuild";
import type { Mistake } from "./bug.ts";
import type { Changes } from "./loader.ts";

export const ROOT = join(import.meta.dirname, "../..");

/** The text of the bug's file with the substitution. Throws unless it applies and compiles. */
export async function sourceWith(bug: Mistake): Promise<string> {
  let source = replacedIn(readFileSync(join(ROOT, bug.file), "utf8"), bug);
  if (bug.unguarded !== undefined) source = replacedIn(source, { ...bug, ...bug.unguarded });
  await checkCompiles(source, bug);
  return source;
}

export async function changesOf(bug: Mistake): Promise<Changes> {
  return new Map([[join(ROOT, bug.file), await sourceWith(bug)]]);
}

function replacedIn(text: string, { name, file, find, replace }: Mistake): string {
  const places = text.split(find).length - 1;
  if (places !== 1) {
    throw new Error(
      `planted bug "${name}": the text of \`find\` occurs ${places} times in ${file} and must occur exactly once`,
    );
  }
  return text.replace(find, () => replace);
}

/**
 * Rejects syntax errors and undeclared variables. A run does not always reveal a `ReferenceError`:
 * the product can catch it and retry forever, which looks like a liveness bug.
 */
async function checkCompiles(
  source: string,
  { name, file, find, replace, unguarded }: Mistake,
): Promise<void> {
  const changed = [find, replace, unguarded?.find, unguarded?.replace].join(" ");
  const words = changed.match(/\b[a-z_]\w*/gi) ?? [];
  // esbuild applies `define` only to variables that no scope declares.
  const define = Object.fromEntries(
    words
      .filter((word) => !(word in globalThis) && !isKeyword(word))
      .map((word) => [word, `UNDECLARED_${word}`]),
  );
  const { code } = await transform(source, {
    loader: "ts",
    sourcefile: `${file} (${name})`,
    define,
  });
  const undeclared = /\bUNDECLARED_(\w+)/.exec(code)?.[1];
  if (undeclared !== undefined) {
    throw new Error(`planted bug "${name}": \`${undeclared}\` is not declared in ${file}`);
  }
}

function isKeyword(word: string): boolean {
  try {
    compileFunction(`"use strict"; async (${word}) => {};`);
    return false;
  } catch {
    return true;
  }
}
