import { readFileSync } from "node:fs";
import { findProgram } from "../peers/programs.ts";

/** Counts the fsyncs of any program with strace. A write to a file that was opened with `O_DSYNC` counts as one. */
export class FsyncTrace {
  /** The command that runs the program. */
  readonly wrapper: readonly string[];
  readonly #path: string;

  /** `path` is the file for the trace. Throws `PeerAbsent`. */
  constructor(path: string) {
    this.#path = path;
    this.wrapper = [
      findProgram("strace"),
      ...["--daemonize", "--follow-forks", "--seccomp-bpf", "--string-limit=0"],
      // With this filter, strace also prints each call on one line, even if calls of other threads overlap it.
      "--successful-only",
      "--trace=openat,pwrite64,fsync,fdatasync",
      `--output=${path}`,
    ];
  }

  /** The fsyncs since the program started. */
  count(): number {
    const isSynchronous = new Map<string, boolean>();
    let count = 0;
    const calls = readFileSync(this.#path, "latin1").matchAll(/^\d+ +(\w+)\((\w+).* = (\d+)$/gm);
    for (const [line, name, descriptor = "", result = ""] of calls) {
      if (name === "openat") isSynchronous.set(result, line.includes("O_DSYNC"));
      else if (name !== "pwrite64" || isSynchronous.get(descriptor) === true) count += 1;
    }
    return count;
  }
}
