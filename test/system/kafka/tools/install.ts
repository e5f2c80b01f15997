/**
 * Kafka's own tools and frameworks for the system tests, and our programs that use them. Each test
 * installs what it needs. CI runs this file before, which installs all.
 */
import { copyFileSync } from "node:fs";
import { delimiter, join } from "node:path";
import { commandExists, skipUnless } from "../../../support/require.ts";
import { installed, runIn } from "../../support/toolchain.ts";
import type { Toolchain } from "../../support/toolchain.ts";

const HERE = import.meta.dirname;
const PROGRAMS = ["Tools.java", "Transfer.java", "WordCount.java"];

/** The command line tools and Kafka Streams. */
export const TOOLS: Toolchain = {
  programs: ["java", "javac", "mvn"],
  source: HERE,
  files: ["pom.xml", ...PROGRAMS],
  async install(folder) {
    await copyJars(HERE, folder);
    await runIn(HERE, "javac", ["-cp", join(folder, "*"), "-d", folder, ...PROGRAMS]);
  },
};

/** Kafka Connect, which needs packages of another version. */
export const CONNECT: Toolchain = {
  programs: ["java", "mvn"],
  source: join(HERE, "connect"),
  files: ["pom.xml"],
  install: (folder) => copyJars(join(HERE, "connect"), folder),
};

/** This and `FLINK` are only for proofs, which install them. */
export const MIRROR_MAKER: Toolchain = {
  programs: ["java", "mvn"],
  source: join(HERE, "mirror-maker"),
  files: ["pom.xml"],
  install: (folder) => copyJars(MIRROR_MAKER.source, folder),
};

export const FLINK: Toolchain = {
  programs: ["java", "javac", "mvn"],
  source: join(HERE, "flink"),
  files: ["pom.xml", "Copy.java"],
  async install(folder) {
    await copyJars(FLINK.source, folder);
    await runIn(FLINK.source, "javac", ["-cp", join(folder, "*"), "-d", folder, "Copy.java"]);
  },
};

/** NestJS with its transport for Kafka. */
export const NEST: Toolchain = {
  programs: ["npm"],
  source: join(HERE, "nest"),
  files: ["package.json", "orders.mjs"],
  async install(folder) {
    for (const file of NEST.files) copyFileSync(join(NEST.source, file), join(folder, file));
    const quiet = ["--silent", "--no-audit", "--no-fund", "--no-package-lock", "--ignore-scripts"];
    await runIn(folder, "npm", ["install", ...quiet]);
  },
};

async function copyJars(project: string, folder: string): Promise<void> {
  const copy = ["dependency:copy-dependencies", `-DoutputDirectory=${folder}`];
  await runIn(project, "mvn", ["--quiet", "--batch-mode", ...copy]);
}

/** Installs Java packages if necessary, and returns the class path with them and our programs. */
export async function classPath(toolchain: Toolchain): Promise<string> {
  const folder = await installed(toolchain);
  return [folder, join(folder, "*")].join(delimiter);
}

/** The options of a test that needs these packages. */
export function needs(...toolchains: readonly Toolchain[]): { skip?: string } {
  const programs = new Set(toolchains.flatMap((each) => each.programs));
  const missing = [...programs].filter((name) => !commandExists(name));
  return skipUnless(missing.length === 0, `the programs ${missing.join(", ")}`);
}

if (process.argv[1] === import.meta.filename) {
  // One after another, because Maven's processes share a folder for downloads.
  for (const each of [TOOLS, CONNECT, NEST]) await installed(each);
}
