import { execFileSync } from "node:child_process";
import { join } from "node:path";
import { findProgram } from "../peers/programs.ts";

/**
 * Builds `slow-disk.c` into a folder, and returns a command that runs a program with a disk of this bandwidth. Throws
 * `PeerAbsent` without a C compiler.
 */
export function slowDisk(folder: string, bytesPerSecond: number): string[] {
  const library = join(folder, "slow-disk.so");
  const source = join(import.meta.dirname, "slow-disk.c");
  execFileSync(findProgram("gcc"), ["-shared", "-fPIC", "-O2", "-o", library, source, "-ldl"]);
  return ["env", `LD_PRELOAD=${library}`, `SLOW_DISK_BYTES_PER_SECOND=${bytesPerSecond}`];
}
