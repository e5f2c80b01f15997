import { execFileSync } from "node:child_process";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { execPath } from "node:process";
import { build, type Plugin } from "esbuild";
import { RELEASE_TARBALL } from "../support/release.ts";

/** Sources that the rows import, and the entry points of the package that take their place. */
const SHIPPED: Readonly<Record<string, string>> = {
  "agent/index.js": "agent",
  "clients/node/index.js": "client",
  "clients/embedded/open-log.js": "log",
  "clients/test-server/index.js": "testing",
};

const FILE_BY_FILE: Plugin = {
  name: "file by file",
  setup: (plugin) => {
    plugin.onResolve({ filter: /./ }, ({ path, kind }) =>
      kind === "entry-point" ? undefined : { path: path.replace(/\.ts$/, ".js"), external: true },
    );
  },
};

/**
 * Builds the package into `into/dist`, and compiles `bench` with the sources that it imports beside
 * it. So the measured servers and clients are those that ship: the development loader wraps every
 * function, which costs a third of the speed on hot paths and tens of megabytes.
 */
export async function compile(root: string, into: string): Promise<void> {
  const files = ["src", "bench"].flatMap((folder) =>
    readdirSync(join(root, folder), { recursive: true, encoding: "utf8" })
      .filter((name) => !name.startsWith(".data-"))
      .map((name) => join(folder, name)),
  );
  // Rows compile the Java programs themselves.
  for (const name of [
    "package.json",
    "proto",
    RELEASE_TARBALL,
    ...files.filter((each) => each.endsWith(".java")),
  ]) {
    cpSync(join(root, name), join(into, name), { recursive: true });
  }
  await build({
    absWorkingDir: root,
    entryPoints: files.filter((name) => name.endsWith(".ts") && !/\.(test|system)\.ts$/.test(name)),
    outdir: into,
    bundle: true,
    format: "esm",
    platform: "node",
    target: "node20.19",
    plugins: [FILE_BY_FILE],
  });
  const scope = readFileSync(join(root, "src", "package.json"), "utf8");
  writeFileSync(join(into, "src", "package.json"), scope.replace("index.ts", "index.js"));
  execFileSync(execPath, [join(root, "scripts", "bundle.mjs"), join(into, "dist")]);
  for (const [file, entry] of Object.entries(SHIPPED)) {
    const up = "../".repeat(file.split("/").length);
    writeFileSync(join(into, "src", file), `export * from "${up}dist/${entry}/index.js";\n`);
  }
}
