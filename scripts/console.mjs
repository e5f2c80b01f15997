/**
 * Builds the console into `console/`: `index.html`, and `assets/` with a hash in each name, so that
 * browsers can keep them forever. They are compressed with gzip.
 */
import * as fs from "node:fs";
import * as path from "node:path";
import { gzipSync } from "node:zlib";
import { build } from "esbuild";
import { packageName, root, write } from "./layout.mjs";

const source = path.join(root, "src", "console");

/** Resolves with the metafile of esbuild, which names the bundled packages, and the files by name. */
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
    define: { PACKAGE_NAME: JSON.stringify(packageName) },
    minify: true,
    write: false,
    metafile: true,
    logLevel: "warning",
  });
  const files = new Map();
  let page = fs.readFileSync(path.join(source, "index.html"), "utf8");
  for (const { path: file, contents } of result.outputFiles) {
    const name = path.basename(file);
    files.set(`assets/${name}.gz`, gzipSync(contents, { level: 9 }));
    page = page.replace(`"${name.replace(/-\w+\./, ".")}"`, `"/console/assets/${name}"`);
  }
  files.set("index.html", Buffer.from(page));
  for (const [name, bytes] of files) write(path.join(out, name), bytes);
  return { metafile: result.metafile, files };
}
