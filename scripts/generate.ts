/**
 * Generates the folders named `gen` from `proto`. With `--check`, reports whether they are up to date.
 *
 * The generator runs through npx with the versions pinned here. It is needed only to change the
 * protocol, not to build, so its binaries are not in the lock file.
 */
import { spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { derivedFrom } from "./generate/files.ts";

const GENERATED = "test/support/gen";
const PACKAGES = ["@bufbuild/buf@1.75.0", "@bufbuild/protoc-gen-es@2.17.0"];

function generate(base: string): void {
  const packages = PACKAGES.flatMap((name) => ["-p", name]);
  const { status, error } = spawnSync("npx", ["-y", ...packages, "buf", "generate", "-o", base], {
    stdio: ["ignore", "inherit", "inherit"],
  });
  if (error) throw error;
  if (status !== 0) throw new Error(`buf generate ended with ${status ?? "a signal"}`);
}

function filesBelow(folder: string): Map<string, string> {
  const names = readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map((entry) => path.relative(folder, path.join(entry.parentPath, entry.name)));
  return new Map(names.sort().map((name) => [name, readFileSync(path.join(folder, name), "utf8")]));
}

/** The names of files that are missing, superfluous or different. */
function drift(wanted: Map<string, string>, found: Map<string, string>): string[] {
  const names = new Set([...wanted.keys(), ...found.keys()]);
  return [...names].filter((name) => wanted.get(name) !== found.get(name));
}

/** Reads the descriptors of `GENERATED`, so that folder must be up to date. */
async function derivedFiles(): Promise<Map<string, string>> {
  const { Backups, Cluster } = await import("../test/support/gen/cluster/v1/cluster_pb.ts");
  const { Log } = await import("../test/support/gen/log/v1/log_pb.ts");
  const sources = [Cluster, Log].map(({ file }) =>
    readFileSync(`proto/${file.name}.proto`, "utf8"),
  );
  return derivedFrom(Cluster, [Log, Backups], sources.join("\n"));
}

async function write(): Promise<void> {
  generate(".");
  for (const [file, text] of await derivedFiles()) {
    mkdirSync(path.dirname(file), { recursive: true });
    writeFileSync(file, text);
  }
}

async function check(): Promise<number> {
  const base = mkdtempSync(path.join(tmpdir(), "proglog-generate-"));
  try {
    generate(base);
    const different = drift(filesBelow(path.join(base, GENERATED)), filesBelow(GENERATED)).map(
      (name) => `${GENERATED}/${name}`,
    );
    for (const [file, text] of await derivedFiles()) {
      if (readFileSync(file, "utf8") !== text) different.push(file);
    }
    for (const file of different) console.error(`differs from proto: ${file}`);
    if (different.length > 0) console.error("run: npm run generate");
    return different.length > 0 ? 1 : 0;
  } finally {
    rmSync(base, { recursive: true, force: true });
  }
}

if (process.argv.includes("--check")) process.exitCode = await check();
else await write();
