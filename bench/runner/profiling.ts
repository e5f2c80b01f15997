/** Set by `--profile` for the row's process and its child processes. */
const VARIABLE = "PROGLOG_BENCH_PROFILE";

export function profilingEnvironment(directory: string | undefined): Record<string, string> {
  return directory === undefined ? {} : { [VARIABLE]: directory };
}

/** Node flags that write a CPU profile at the end of a process. */
export function profilingFlags(directory: string | undefined = process.env[VARIABLE]): string[] {
  return directory === undefined ? [] : ["--cpu-prof", `--cpu-prof-dir=${directory}`];
}
