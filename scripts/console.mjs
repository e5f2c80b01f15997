/**
 * Builds the console into `console/`: `index.html`, and `assets/` with a hash in each name, so that
 * browsers can keep them for ever. They are compressed with gzip.
 */
import * as fs from "node:fs";
import * as path from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { root, write } from "./layout.mjs";

const source = path.join(root, "src", "console");

/** Resolves with the result of esbuild, whose metafile names the bundled packages. */
export async function buildConsole(dist) {
  const out = path.join(dist, "console");
  const result = await build({
    absWorkingDir: root,
    entryPoints: [
      { in: path.join(source, "index.ts"), out: "console" },
      { in: path.join(source, "icon.svg"), out: "icon" },
    ],
    entryNames: "[name]-[hash]",
    outdir: path.join(out, "assets"),
    bundle: true,
    format: "esm",
    target: ["es2023", "chrome123", "firefox120", "safari17.5"],
    loader: { ".svg": "copy" },
    minify: true,
    write: false,
    metafile: true,
    logLevel: "warning",
  });
  let page = fs.readFileSync(path.join(source, "index.html"), "utf8");
  for (const { path: file, contents } of result.outputFiles) {
    write(`${file}.gz`, gzipSync(contents, { level: 9 }));
    const name = path.basename(file);
    page = page.replace(`"${name.replace(/-\w+\./, ".")}"`, `"/console/assets/${name}"`);
  }
  write(path.join(out, "index.html"), page);
  return result;
}
