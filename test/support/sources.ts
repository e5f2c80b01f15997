import { existsSync, readFileSync, readdirSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join, normalize, sep } from "node:path";
import type TypeScript from "typescript";

import { root } from "./root.ts";

export { root };

export interface Source {
  /** Relative to the repository, with `/`. */
  readonly path: string;
  readonly text: string;
  /** The specifiers of all imports and re-exports, including types. */
  readonly imports: readonly string[];
}

const require = createRequire(import.meta.url);

/** Loads the compiler only when imports are needed, because that takes a second. */
function findImports(text: string): string[] {
  const ts = require("typescript") as typeof TypeScript;
  return ts.preProcessFile(text, true, true).importedFiles.map((file) => file.fileName);
}

/** The TypeScript files in a folder of the repository, without generated code. */
export function readSources(folder: string, base: string = root): Source[] {
  return readAllSources(folder, base).filter(({ path }) => !isGenerated(path));
}

/** Like `readSources`, but includes generated code. */
export function readAllSources(folder: string, base: string = root): Source[] {
  if (!existsSync(join(base, folder))) return [];
  return readdirSync(join(base, folder), { recursive: true, encoding: "utf8" })
    .map((name) => join(folder, name).split(sep).join("/"))
    .filter((path) => /\.tsx?$/.test(path))
    .sort()
    .map((path) => {
      const text = readFileSync(join(base, path), "utf8");
      let imports: readonly string[] | undefined;
      return {
        path,
        text,
        get imports() {
          return (imports ??= findImports(text));
        },
      };
    });
}

/** The path of an imported file; undefined for a package. */
export function resolveImport(source: Source, specifier: string): string | undefined {
  if (specifier.startsWith("#")) return `src/${specifier.slice(1)}/index.ts`;
  if (!specifier.startsWith(".")) return undefined;
  return normalize(join(dirname(source.path), specifier))
    .split(sep)
    .join("/");
}

export function isGenerated(path: string): boolean {
  return path.includes("/gen/");
}

export function isTest(path: string): boolean {
  return /\.(test|system)\.ts$/.test(path) || path.includes("/testing/");
}
