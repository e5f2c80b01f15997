/** A folder in which the declarations of a release and those of this version are installed side by side. */
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { makeFolder, runProgram } from "../support/program.ts";
import { root } from "../support/root.ts";

const LIBRARIES = ["@grpc", "@opentelemetry", "@types", "kafkajs", "zod"];

/** Not the repository's own options: most applications have only `strict`. */
const COMPILER_OPTIONS = {
  strict: true,
  target: "ESNext",
  module: "NodeNext",
  types: ["node"],
  checkJs: true,
  noEmit: true,
  skipLibCheck: true,
};

export interface CompilerError {
  /** The path within the project. */
  readonly file: string;
  readonly line: number;
  readonly column: number;
  /** Such as `TS2322`. */
  readonly code: string;
  readonly text: string;
}

export function makeProject(t: TestContext): string {
  const project = makeFolder(t);
  mkdirSync(join(project, "node_modules"));
  for (const name of LIBRARIES) {
    symlinkSync(join(root, "node_modules", name), join(project, "node_modules", name));
  }
  return project;
}

/** Unpacks a file of `test/fixtures/release-VERSION`, without its top folder. */
export function unpack(
  release: string,
  name: "declarations" | "programs" | "manual",
  folder: string,
): void {
  const file = join(root, "test", "fixtures", `release-${release}`, `${name}.tar.gz`);
  mkdirSync(folder, { recursive: true });
  runProgram("tar", ["-xzf", file, "-C", folder, "--strip-components=1"]);
}

/** Checks the files in `include`, and returns their errors. The native compiler is several times faster. */
export function compile(project: string, include: readonly string[]): CompilerError[] {
  const config = { compilerOptions: COMPILER_OPTIONS, include };
  writeFileSync(join(project, "tsconfig.json"), JSON.stringify(config));
  const tsc = join(root, "node_modules", "typescript-native", "bin", "tsc");
  // Each further thread would check the shared declarations again.
  const { stdout, stderr, status } = spawnSync(
    process.execPath,
    [tsc, "--project", ".", "--pretty", "false", "--singleThreaded"],
    { cwd: project, encoding: "utf8", maxBuffer: 1 << 26 },
  );
  assert.ok(stderr === "" && (status === 0) === (stdout === ""), `exit ${status}: ${stderr}`);
  return stdout
    .split(/\n(?=\S)/)
    .filter((text) => text !== "")
    .map((text) => {
      const [, file = "", line, column, code = ""] =
        /^(.+?)\((\d+),(\d+)\): error (TS\d+)/.exec(text) ?? assert.fail(text);
      return { file, line: Number(line), column: Number(column), code, text: text.trimEnd() };
    });
}
