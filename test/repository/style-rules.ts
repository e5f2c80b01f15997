import { isTest, type Source } from "../support/sources.ts";
import { layerOf } from "./layer-rules.ts";

/** Only code counts, so that the limit is never a reason to shorten an explanation. */
const CODE_LINES_MAX = 800;
const BLANK_OR_COMMENT = /^\s*($|\/\/|\/\*|\*($|[ /]))/;
/** In two parts, so that the rule does not match this file. */
const REMINDERS = new RegExp(
  `\\b(${["TO" + "DO", "FIX" + "ME", "XX" + "X", "HA" + "CK"].join("|")})\\b`,
);
const DEFAULT_EXPORT = /^export default\b|^export \{[^}]*\bas default\b/m;
const SHARED_HOOK = /^(beforeEach|afterEach|before)\(/m;
/** The literal event name in a call of an observer's `log`. */
const EVENT = /\.log\(\s*(?:"(?:debug|info|warn|error)"|level),\s*["`]([^"`$]*)/g;
const EVENT_NAME = /^[a-z]+(_tls)?\.([a-z]+(-[a-z]+)*)?$/;
const CHAPTER = /^(#!.*\n)?\/\*\*\n \* # \S+: .+\n \*\n/;

type Rule = (source: Source) => string | undefined;

/** The rules of style for single files. */
const RULES: readonly Rule[] = [
  ({ text }) => {
    const lines = text.split("\n").filter((line) => !BLANK_OR_COMMENT.test(line)).length;
    return lines > CODE_LINES_MAX ? `${lines} lines of code; at most ${CODE_LINES_MAX}` : undefined;
  },
  ({ text }) => {
    const line = text.split("\n").findIndex((content) => REMINDERS.test(content));
    return line < 0
      ? undefined
      : `a reminder is left in line ${line + 1}: resolve it, or move it to an issue`;
  },
  ({ imports }) => {
    const bare = imports.find(
      (name) => name.startsWith(".") && !/\.(tsx?|mjs|json|css)$/.test(name),
    );
    return bare === undefined ? undefined : `"${bare}" is imported without its suffix .ts`;
  },
  ({ path, text }) =>
    path.startsWith("src/") && DEFAULT_EXPORT.test(text) ? "has a default export" : undefined,
  ({ path, text }) =>
    path.endsWith("/limits.ts") && /^export .* from /m.test(text)
      ? "passes on limits of another file: import them from the file that defines them"
      : undefined,
  ({ path, text }) =>
    isTest(path) && SHARED_HOOK.test(text)
      ? "has a hook outside a describe, which would run for other files of the same process too"
      : undefined,
  ({ path, text }) => {
    if (!path.startsWith("src/") || isTest(path)) return undefined;
    const names = Array.from(text.matchAll(EVENT), ([, name = ""]) => name);
    const odd = names.find((name) => name !== "" && !EVENT_NAME.test(name));
    return odd === undefined
      ? undefined
      : `"${odd}" is not a valid name of an event, such as "log.disk-full"`;
  },
  ({ path, text }) =>
    isIndex(path) && !CHAPTER.test(text)
      ? 'lacks its introduction: an index.ts opens with a chapter comment, "/**\\n * # folder: the idea"'
      : undefined,
];

/**
 * Whether the file is the public interface of its folder: `src/<layer>/index.ts`, or `main.ts` of
 * the command line.
 */
function isIndex(path: string): boolean {
  return path === `src/${layerOf(path)}/index.ts` || path === "src/cli/main.ts";
}

export function findStyleViolations(sources: readonly Source[]): string[] {
  return sources.flatMap((source) =>
    RULES.flatMap((rule) => {
      const violation = rule(source);
      return violation === undefined ? [] : [`${source.path}: ${violation}`];
    }),
  );
}

/** The layers without an index.ts. */
export function findClosedFolders(sources: readonly Source[]): string[] {
  const folders = new Set(sources.map(({ path }) => `src/${layerOf(path)}`));
  const indexes = sources.filter(({ path }) => isIndex(path)).map(({ path }) => path);
  return [...folders].filter((folder) => !indexes.some((index) => index.startsWith(`${folder}/`)));
}
