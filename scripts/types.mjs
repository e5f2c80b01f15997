// Checks the types with the native compiler, which takes seconds where TypeScript 6 takes minutes.
// Both packages have a command `tsc`, so this names the file.
import { spawnSync } from "node:child_process";

const compiler = "node_modules/typescript-native/bin/tsc";
const BUILD_INFO = "node_modules/.cache/annotations.tsbuildinfo";
const RUNS = [
  ["--project", "tsconfig.json"],
  // The first run has checked these files. This one only finds exports that lack a type annotation.
  [
    "--project",
    "tsconfig.build.json",
    "--noCheck",
    "--incremental",
    "--tsBuildInfoFile",
    BUILD_INFO,
  ],
  ["--project", "src/console"],
];
for (const options of RUNS) {
  const args = [compiler, ...options, "--noEmit"];
  if (spawnSync(process.execPath, args, { stdio: "inherit" }).status !== 0) process.exitCode = 1;
}
