/**
 * Loads source files with some of them changed. Only those and their importers run again. All others are
 * shared by the bugs of a process, so the engine compiles and optimizes them once. This relies on
 * imports without cycles, and on exports that do not change.
 */
import { readFileSync } from "node:fs";
import { createRequire } from "node:module";
import { dirname, join } from "node:path";
import { pathToFileURL } from "node:url";
import { compileFunction } from "node:vm";
import { transformSync } from "esbuild";

const SOURCE_IMPORTS = /\brequire\("(\.[^"]+\.ts|#[^"]+)"\)/g;

interface Script {
  /** CommonJS, because an imported module would never be freed. */
  readonly code: string;
  /** The paths of the source files that it imports, also on demand. */
  readonly imports: readonly string[];
}

/** The new text of each changed file, by its path. */
export type Changes = ReadonlyMap<string, string>;

export type Load = (path: string) => unknown;

const scripts = new Map<string, Script>();
const unchanged = new Map<string, unknown>();

/** Returns a function that gives the exports of a file, as if the changes were on the disk. */
export function loaderWith(changes: Changes): Load {
  const own = new Map<string, unknown>();
  const affected = new Map(Array.from(changes.keys(), (path) => [path, true]));
  const isAffected = (path: string): boolean =>
    remembered(affected, path, () => scriptOf(path).imports.some(isAffected));
  const load: Load = (path) => {
    if (!isAffected(path)) return loadUnchanged(path);
    return remembered(own, path, () => {
      const source = changes.get(path);
      return evaluate(path, source === undefined ? scriptOf(path) : translate(path, source), load);
    });
  };
  return load;
}

export function loadUnchanged(path: string): unknown {
  return remembered(unchanged, path, () => evaluate(path, scriptOf(path), loadUnchanged));
}

function scriptOf(path: string): Script {
  return remembered(scripts, path, () => translate(path, readFileSync(path, "utf8")));
}

function translate(path: string, source: string): Script {
  const { code } = transformSync(source, {
    sourcefile: path,
    loader: "ts",
    format: "cjs",
    banner: '"use strict";',
    target: `node${process.versions.node}`,
    supported: { "dynamic-import": false },
    define: {
      "import.meta.url": JSON.stringify(pathToFileURL(path)),
      "import.meta.dirname": JSON.stringify(dirname(path)),
    },
  });
  const names = Array.from(code.matchAll(SOURCE_IMPORTS), ([, name]) => name as string);
  return { code, imports: names.map((name) => sourcePath(path, name)) };
}

function evaluate(path: string, { code }: Script, load: Load): unknown {
  const require = (name: string): unknown =>
    /^#|\.ts$/.test(name) ? load(sourcePath(path, name)) : createRequire(path)(name);
  const module = { exports: {} };
  const run = compileFunction(code, ["module", "require"], { filename: path });
  Reflect.apply(run, undefined, [module, require]);
  // Values in place of getters, of which each `index.ts` would add one to every use of an import.
  return Object.fromEntries(Object.entries(module.exports));
}

function sourcePath(importer: string, name: string): string {
  return name.startsWith("#")
    ? join(import.meta.dirname, "../../src", name.slice(1), "index.ts")
    : join(dirname(importer), name);
}

function remembered<T>(known: Map<string, T>, key: string, make: () => T): T {
  if (!known.has(key)) known.set(key, make());
  return known.get(key) as T;
}
