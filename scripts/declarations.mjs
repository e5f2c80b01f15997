/**
 * Writes the type declarations of the package into a folder: `node scripts/declarations.mjs dist`.
 *
 * They are in `bundle/`, where TypeScript takes them for CommonJS, so that both kinds of import can
 * use them. Only files that an entry point reaches are written, and the `index.ts` of an inner folder
 * keeps only the exports that are used. The source has `isolatedDeclarations`, so each file is
 * compiled alone, and only again when it has changed.
 */
import { createHash } from "node:crypto";
import * as fs from "node:fs";
import { createRequire } from "node:module";
import * as path from "node:path";
import { ENTRIES, root, write } from "./layout.mjs";

const require = createRequire(import.meta.url);
const dist = path.resolve(process.argv[2]);
const source = path.join(root, "src");
const cacheFile = path.join(root, "node_modules", ".cache", "proglog-declarations.json");
const tools = require("typescript/package.json").version + fs.readFileSync(import.meta.filename);

const RELATIVE_IMPORT = /(from |import\(|^import )"(\.[^"]+)\.ts"/gm;
const NAMED_STATEMENT = /^(?:import|export) (?:type )?\{([^}]*)\} from "(\.[^"]+)";\n/gm;
const PACKAGE_IMPORT = /^(import|export) .*from "(?!\.|node:)[^"]+";$/gm;
/** A package that the user has not installed gives `any`. test/package checks where that shows. */
const OPTIONAL = "// @ts-ignore: this package is bundled, and need not be installed";

const keys = new Map();

function readCache() {
  try {
    return JSON.parse(fs.readFileSync(cacheFile, "utf8"));
  } catch {
    return {};
  }
}

/** A file is compiled again if its text, the compiler or this script has changed. */
function keyOf(file) {
  if (!keys.has(file))
    keys.set(file, createHash("sha256").update(tools).update(fs.readFileSync(file)).digest("hex"));
  return keys.get(file);
}

/** Compiles the files that the cache lacks, and adds them. */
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
    noCheck: true,
    noResolve: true,
    newLine: ts.NewLineKind.LineFeed,
  });
  for (const file of missing) {
    const keep = (_name, text) => (cache[keyOf(file)] = text);
    const { emitSkipped, diagnostics } = program.emit(program.getSourceFile(file), keep);
    if (!emitSkipped) continue;
    process.stderr.write(ts.formatDiagnostics(diagnostics, ts.createCompilerHost({})));
    process.exit(1);
  }
}

/** The names in the braces of an import or export: before an `as`, or after it. */
function namesIn(list, side) {
  const specifiers = list.split(",").map((each) => each.trim().replace(/^type /, ""));
  return specifiers.map((each) => each.split(" as ").at(side === "before" ? 0 : -1));
}

/** The declarations of a file, without the exports of an inner folder that no other file names. */
function declarationsOf(file) {
  const text = cache[keyOf(file)];
  if (path.basename(file) !== "index.ts" || entries.includes(file)) return text;
  return text.replace(NAMED_STATEMENT, (statement, list) =>
    namesIn(list, "after").some((name) => importedNames.has(`${file} ${name}`)) ? statement : "",
  );
}

/** Adds the files and the names that a file imports. */
function follow(file) {
  const text = declarationsOf(file);
  const resolve = (name) => path.resolve(path.dirname(file), name);
  for (const [, list, from] of text.matchAll(NAMED_STATEMENT)) {
    for (const name of namesIn(list, "before")) importedNames.add(`${resolve(from)} ${name}`);
  }
  for (const [, , name] of text.matchAll(RELATIVE_IMPORT)) {
    // A comment can have an example with an import.
    if (fs.existsSync(resolve(`${name}.ts`))) reached.add(resolve(`${name}.ts`));
  }
}

const cache = readCache();
const entries = Object.keys(ENTRIES).map((folder) => path.join(source, folder, "index.ts"));
const reached = new Set(entries);
const importedNames = new Set();
for (let known = 0; known < reached.size + importedNames.size;) {
  known = reached.size + importedNames.size;
  const files = [...reached];
  compileMissing(files, cache);
  files.forEach(follow);
}
const used = {};
for (const file of reached) {
  used[keyOf(file)] = cache[keyOf(file)];
  const shipped = declarationsOf(file)
    .replace(PACKAGE_IMPORT, `${OPTIONAL}\n$&`)
    .replace(RELATIVE_IMPORT, '$1"$2.js"');
  write(path.join(dist, "bundle", path.relative(source, file).replace(/\.ts$/, ".d.ts")), shipped);
}
for (const [folder, entry] of Object.entries(ENTRIES)) {
  write(path.join(dist, entry, "index.d.ts"), `export * from "../bundle/${folder}/index.js";\n`);
}
write(`${cacheFile}.next`, JSON.stringify(used));
fs.renameSync(`${cacheFile}.next`, cacheFile);
