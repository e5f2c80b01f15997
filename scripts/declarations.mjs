/**
 * Writes the type declarations of the package into a folder: `node scripts/declarations.mjs dist`.
 *
 * They are in `bundle/`, where TypeScript takes them for CommonJS, so that both kinds of import can
 * use them. Only declarations that the exports of an entry point refer to are written. The source has
 * `isolatedDeclarations`, so each file is compiled alone, and only again when it has changed.
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { createRequire } from "node:module";
import * as path from "node:path";
import {
  combineDeclarations,
  COMMENT,
  DECLARATION,
  RELATIVE_IMPORT,
  STAR,
} from "./declaration-files.mjs";
import { ENTRIES, root, write } from "./layout.mjs";

const require = createRequire(import.meta.url);
const dist = path.resolve(process.argv[2]);
const source = path.join(root, "src");
const cacheFile = path.join(root, "node_modules", ".cache", "proglog-declarations.json");
const tools = require("typescript/package.json").version + fs.readFileSync(import.meta.filename);

const LAYER_IMPORT = /(from |import\()"#([^"]+)"/g;
/** String literals, and the names of properties, methods and parameters. None of them refers to a declaration. */
const NON_REFERENCE = /"[^"\n]*"|[\w$]+\??[:(]/g;
const NAMED_STATEMENT = /^(?:import|export) (?:type )?\{([^}]*)\} from "([^"]+)";$/;

const CONSTRUCTOR = /^ {4}constructor\([^]*?\);\n/gm;

const ALL = "*";

/** The words in the entry points, which include the names of all classes that they export. */
const entryWords = new Set(
  Object.keys(ENTRIES).flatMap((folder) =>
    fs.readFileSync(path.join(source, folder, "index.ts"), "utf8").match(/[\w$]+/g),
  ),
);

const keys = new Map();
/** The names that each file must export, and the files that have got new ones. */
const wanted = new Map();
const changed = new Set();

function readCache() {
  try {
    return JSON.parse(fs.readFileSync(cacheFile, "utf8"));
  } catch {
    return {};
  }
}

/** A file is compiled again if its text, the compiler or this script has changed. */
function keyOf(file) {
  if (!keys.has(file)) {
    keys.set(file, createHash("sha256").update(tools).update(fs.readFileSync(file)).digest("hex"));
  }
  return keys.get(file);
}

/** Compiles the files that the cache lacks, and adds the text of each of their statements. */
function compileMissing(files, cache) {
  const missing = files.filter((file) => cache[keyOf(file)] === undefined);
  if (missing.length === 0) return;
  const ts = require("typescript");
  const program = ts.createProgram(missing, {
    target: ts.ScriptTarget.ES2023,
    // For the names of members such as `[Symbol.iterator]`.
    lib: ["lib.es2018.d.ts", "lib.esnext.disposable.d.ts"],
    types: [],
    strict: true,
    exactOptionalPropertyTypes: true,
    declaration: true,
    emitDeclarationOnly: true,
    isolatedDeclarations: true,
    stripInternal: true,
    noCheck: true,
    noResolve: true,
    newLine: ts.NewLineKind.LineFeed,
  });
  for (const file of missing) {
    const keep = (name, text) => {
      const parsed = ts.createSourceFile(name, text, ts.ScriptTarget.ES2023);
      cache[keyOf(file)] = parsed.statements.map((each) => each.getFullText(parsed));
    };
    const { emitSkipped, diagnostics } = program.emit(program.getSourceFile(file), keep);
    if (!emitSkipped) continue;
    process.stderr.write(ts.formatDiagnostics(diagnostics, ts.createCompilerHost({})));
    process.exit(1);
  }
}

/** Notes that a file must export a name, or `ALL`. */
function want(file, name) {
  if (!wanted.has(file)) wanted.set(file, new Set());
  if (wanted.get(file).has(name)) return;
  wanted.get(file).add(name);
  changed.add(file);
}

/**
 * Programs get instances of many classes that they cannot construct. The constructor of such a class
 * would bring the types of all its dependencies into the package.
 */
function withoutUnusableConstructor(text) {
  const [, name] = /^(?:export )?declare class ([\w$]+)/m.exec(text) ?? [];
  return name === undefined || entryWords.has(name) ? text : text.replace(CONSTRUCTOR, "");
}

/**
 * The statements of a file that its wanted names need. Notes what these need of other files. Any
 * word of a statement, except a `NON_REFERENCE`, counts as a use of that name.
 */
function neededPart(file) {
  const names = new Set(wanted.get(file));
  const wantOf = (from, name) => want(path.resolve(path.dirname(file), from), name);
  const isExported = (code) => names.has(ALL) && code.startsWith("export ");
  const toSource = path.relative(path.dirname(file), source).replaceAll(path.sep, "/");
  const statements = cache[keyOf(file)].map((text) =>
    withoutUnusableConstructor(text).replace(LAYER_IMPORT, `$1"${toSource}/$2/index.ts"`),
  );
  const parts = statements.map((text) => ({ text, code: text.replace(COMMENT, "").trim() }));

  const kept = new Set();
  const referenced = new Set();
  for (let count = -1; count < kept.size;) {
    count = kept.size;
    for (const part of parts) {
      if (kept.has(part) || NAMED_STATEMENT.test(part.code) || STAR.test(part.code)) continue;
      const name = DECLARATION.exec(part.code)?.[1];
      if (name !== undefined && !names.has(name) && !isExported(part.code)) continue;
      kept.add(part);
      for (const [word] of part.code.replace(NON_REFERENCE, " ").matchAll(/[\w$]+/g)) {
        names.add(word);
        referenced.add(word);
      }
      for (const [, , from] of part.code.matchAll(RELATIVE_IMPORT)) wantOf(`${from}.ts`, ALL);
    }
  }

  const texts = parts.map((part) => {
    const { text, code } = part;
    const star = STAR.exec(code);
    if (star !== null) for (const name of wanted.get(file)) wantOf(star[1], name);
    if (star !== null || kept.has(part)) return text;
    const [, list, from] = NAMED_STATEMENT.exec(code) ?? [];
    if (list === undefined) return "";
    // `export *` asks every file for every name, so a wanted name is no reason to keep an import.
    const needed = code.startsWith("import ") ? referenced : names;
    const specifiers = list.split(",").flatMap((each) => {
      const [theirs, ours = theirs] = each
        .trim()
        .replace(/^type /, "")
        .split(" as ");
      if (theirs === "" || !(needed.has(ours) || isExported(code))) return [];
      if (from.startsWith(".")) wantOf(from, theirs);
      return [each.trim()];
    });
    return specifiers.length === 0
      ? ""
      : text.replace(`{${list}}`, () => `{ ${specifiers.join(", ")} }`);
  });
  return texts.filter((text) => text !== "");
}

const cache = readCache();
for (const folder of Object.keys(ENTRIES)) want(path.join(source, folder, "index.ts"), ALL);
const declarations = new Map();
while (changed.size > 0) {
  const files = [...changed];
  changed.clear();
  compileMissing(files, cache);
  for (const file of files) declarations.set(file, neededPart(file));
}
const used = {};
for (const file of declarations.keys()) used[keyOf(file)] = cache[keyOf(file)];
for (const [name, text] of combineDeclarations(declarations)) {
  write(path.join(dist, "bundle", `${name}.d.ts`), text);
}
for (const [folder, entry] of Object.entries(ENTRIES)) {
  write(path.join(dist, entry, "index.d.ts"), `export * from "../bundle/${folder}/index.js";\n`);
}
write(`${cacheFile}.next`, JSON.stringify(used));
fs.renameSync(`${cacheFile}.next`, cacheFile);
