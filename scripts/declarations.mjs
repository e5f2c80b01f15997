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
const compilerVersion = require("typescript/package.json").version;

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

function compile(fileName, text) {
  const ts = require("typescript");
  const compilerOptions = { strict: true, exactOptionalPropertyTypes: true, newLine: "lf" };
  return ts.transpileDeclaration(text, { fileName, compilerOptions }).outputText;
}

const cached = readCache();
const used = {};
// The loop also visits the files that it adds.
const files = new Set(Object.keys(ENTRIES).map((folder) => path.join(source, folder, "index.ts")));
for (const file of files) {
  const text = fs.readFileSync(file, "utf8");
  const key = createHash("sha256").update(compilerVersion).update(text).digest("hex");
  used[key] = cached[key] ?? compile(file, text);
  const declarations = used[key]
    .replace(PACKAGE_IMPORT, `${OPTIONAL}\n$&`)
    .replace(RELATIVE_IMPORT, (_all, before, name) => {
      const imported = path.resolve(path.dirname(file), `${name}.ts`);
      // A comment can have an example with an import.
      if (fs.existsSync(imported)) files.add(imported);
      return `${before}"${name}.js"`;
    });
  const name = path.relative(source, file).replace(/\.ts$/, ".d.ts");
  write(path.join(dist, "bundle", name), declarations);
}
for (const [folder, entry] of Object.entries(ENTRIES)) {
  write(path.join(dist, entry, "index.d.ts"), `export * from "../bundle/${folder}/index.js";\n`);
}
write(`${cacheFile}.next`, JSON.stringify(used));
fs.renameSync(`${cacheFile}.next`, cacheFile);
