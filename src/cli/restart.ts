/**
 * Restarts a server that has a small memory limit in place, so that glibc returns freed buffers to the system.
 * `execve` keeps the pid, the parent and the standard streams. If a restart would lose anything else, the server runs
 * as it is, and its memory plan has smaller buffers.
 *
 * Servers with more memory are not restarted, because a buffer that was returned causes page faults at its next use.
 */
import { readdirSync, readFileSync, readlinkSync, statSync } from "node:fs";
import { totalmem } from "node:os";
import { isMainThread } from "node:worker_threads";
import {
  containerLimitBytes,
  DEFAULT_ALLOCATOR_BYTES_MIN,
  FIXED_THRESHOLD_ENV,
  keepsFreedMemory,
} from "#memory";

/** The flags of a descriptor in `/proc/self/fdinfo`. See open(2). */
const O_ACCMODE = 0o3;
const O_CLOEXEC = 0o2_000_000;

/** Prevents a second restart. glibc may remove its own variable, for example if Node has file capabilities. */
const RESTARTED = "_PROGLOG_RESTARTED";

/** Node 20 does not have this method. */
interface Restartable {
  readonly execve?: (file: string, args: readonly string[], env: NodeJS.ProcessEnv) => never;
}

/** Call it only from the process's main module, before anything reads an input or handles a signal. */
export function restartForAllocator(): void {
  const { argv, argv0, env, execArgv, execPath, versions } = process;
  const { execve } = process as NodeJS.Process & Restartable;
  const args = argv.slice(2);
  if (args[0] !== "agent" && args[0] !== "dev") return;
  if (execve === undefined || !isMainThread || "bun" in versions || "deno" in versions) {
    return;
  }
  // `process.permission` exists only under Node's permission model.
  if ("permission" in process && !process.permission.has("child")) return;
  if (env[RESTARTED] !== undefined || !keepsFreedMemory()) return;
  const limitBytes = Math.min(containerLimitBytes(), totalmem(), configuredLimitBytes(args, env));
  if (limitBytes >= DEFAULT_ALLOCATOR_BYTES_MIN || wouldLoseDescriptor()) return;
  execve(execPath, [argv0, ...execArgv, ...argv.slice(1)], {
    ...env,
    ...FIXED_THRESHOLD_ENV,
    [RESTARTED]: "1",
  });
}

/**
 * Looks for `memory-limit` without loading the server's code, which a restart would load again. Returns Infinity for
 * anything but a plain size. That is safe, because the memory plan uses the real setting and the real allocator.
 */
export function configuredLimitBytes(args: readonly string[], env: NodeJS.ProcessEnv): number {
  const text =
    flagValue(args, "--memory-limit") ??
    (env["PROGLOG_MEMORY_LIMIT"] || undefined) ??
    limitInFile(flagValue(args, "--config-file") ?? env["PROGLOG_CONFIG_FILE"] ?? "");
  const [, count, unit = ""] = /^(\d+) ?(mi?b)?$/.exec(text?.trim().toLowerCase() ?? "") ?? [];
  return Number(count) * ({ mib: 2 ** 20, mb: 1e6 }[unit] ?? 1) || Infinity;
}

function flagValue(args: readonly string[], flag: string): string | undefined {
  const at = args.findLastIndex((arg) => arg === flag || arg.startsWith(`${flag}=`));
  return args[at] === flag ? args[at + 1] : args[at]?.slice(flag.length + 1);
}

function limitInFile(path: string): string | undefined {
  try {
    // A pipe can be read only once.
    if (!statSync(path).isFile()) return undefined;
    return /^[^#\n]*\bmemory-limit["']?:\s*["']?([\w .]+)/m.exec(readFileSync(path, "utf8"))?.[1];
  } catch {
    // The server reports the file when it loads its settings.
    return undefined;
  }
}

/**
 * Whether `execve` would close a descriptor that Node does not create again: an IPC channel, an inherited file, or a
 * socket of the inspector or of a preloaded module. Node marks inherited descriptors as close-on-exec when it starts,
 * and cannot clear that flag. Its own descriptors are anonymous inodes, pipes of which it has both ends, and a spare
 * one for `/dev/null`.
 */
function wouldLoseDescriptor(): boolean {
  const closing = readdirSync("/proc/self/fd")
    .filter((name) => Number(name) > 2)
    .flatMap(describeDescriptor)
    .filter(
      ({ flags, target }) =>
        (flags & O_CLOEXEC) !== 0 && !/^anon_inode:|^\/dev\/null$/.test(target),
    );
  const hasOtherEnd = ({ flags, target }: Descriptor): boolean =>
    target.startsWith("pipe:") &&
    closing.some((other) => other.target === target && ((other.flags ^ flags) & O_ACCMODE) !== 0);
  return !closing.every(hasOtherEnd);
}

interface Descriptor {
  readonly target: string;
  readonly flags: number;
}

/** Empty if the descriptor is closed by now, like the one that has listed the folder. */
function describeDescriptor(name: string): Descriptor[] {
  try {
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync(`/proc/self/fdinfo/${name}`, "utf8"))?.[1];
    return [{ target: readlinkSync(`/proc/self/fd/${name}`), flags: parseInt(flags ?? "", 8) }];
  } catch {
    return [];
  }
}
