// Checks the types with the native compiler, which takes seconds where TypeScript 6 takes minutes.
// Both packages have a command `tsc`, so this names the file.
import { spawnSync } from "node:child_process";

const compiler = "node_modules/typescript-native/bin/tsc";
for (const project of ["tsconfig.json", "tsconfig.build.json", "src/console"]) {
  const args = [compiler, "--project", project, "--noEmit"];
  if (spawnSync(process.execPath, args, { stdio: "inherit" }).status !== 0) process.exitCode = 1;
}
