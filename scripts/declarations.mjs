/**
 * Writes the type declarations of the package into a folder: `node scripts/declarations.mjs dist`.
 *
 * They are in `bundle/`, where TypeScript takes them for CommonJS, so that both kinds of import can
 * use them. Only files that an entry point reaches are written. The source has
 * `isolatedDeclarations`, so each file is compiled alone, and only again when it has changed.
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
const PACKAGE_IMPORT = /^(import|export) .*from "(?!\.|node:)[^"]+";$/gm;
/** A package that the user has not installed gives `any`. test/package checks where that shows. */
const OPTIONAL = "// @ts-ignore: this package is bundled, and need not be installed";

function readCache() {
  try {
    return JSON.parse(fs.readFileSync(cacheFile, "utf8"));
  } catch {
    return {};
  }
}

/** A file is compiled again if its text, the compiler or this script has changed. */
function keyOf(file) {
  return createHash("sha256").update(tools).update(fs.readFileSync(file)).digest("hex");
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

/** Returns the sources that the declarations import. */
function writeDeclarations(file, text) {
  const imported = [];
  const shipped = text
    .replace(PACKAGE_IMPORT, `${OPTIONAL}\n$&`)
    .replace(RELATIVE_IMPORT, (_all, before, name) => {
      imported.push(path.resolve(path.dirname(file), `${name}.ts`));
      return `${before}"${name}.js"`;
    });
  const name = path.relative(source, file).replace(/\.ts$/, ".d.ts");
  write(path.join(dist, "bundle", name), shipped);
  // A comment can have an example with an import.
  return imported.filter((each) => fs.existsSync(each));
}

const cache = readCache();
const used = {};
const written = new Set();
let files = Object.keys(ENTRIES).map((folder) => path.join(source, folder, "index.ts"));
while (files.length > 0) {
  compileMissing(files, cache);
  const imported = files.flatMap((file) => {
    const key = keyOf(file);
    written.add(file);
    return writeDeclarations(file, (used[key] = cache[key]));
  });
  files = [...new Set(imported)].filter((file) => !written.has(file));
}
for (const [folder, entry] of Object.entries(ENTRIES)) {
  write(path.join(dist, entry, "index.d.ts"), `export * from "../bundle/${folder}/index.js";\n`);
}
write(`${cacheFile}.next`, JSON.stringify(used));
fs.renameSync(`${cacheFile}.next`, cacheFile);
