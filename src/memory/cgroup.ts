/** The memory limit of a container or a systemd unit. See cgroups(7) and proc_pid_mountinfo(5). */
import { readFileSync } from "node:fs";
import { posix } from "node:path";

/**
 * The cgroup files that hold memory limits. `memory.high` is treated as a hard limit, because above it the kernel
 * throttles the server so much that it misses heartbeats.
 */
const LIMIT_FILES = ["memory.max", "memory.high", "memory.limit_in_bytes"];

/** Empty if the file is missing or unreadable, as on other systems or under Node's permission model. */
export function readKernelFile(path: string): string {
  try {
    return readFileSync(path, "utf8");
  } catch {
    return "";
  }
}

/**
 * The lowest memory limit of the process's cgroup and its ancestors; Infinity or a huge number if there is none.
 *
 * `process.constrainedMemory()` is not enough: it ignores ancestor cgroups, and on cgroup v1 it prefers the soft limit,
 * which is only a reservation. But it also works on other systems, so its value is included in the minimum unless it
 * equals the soft limit.
 */
export function containerLimitBytes(
  read: (path: string) => string = readKernelFile,
  constrainedBytes: number = process.constrainedMemory(),
): number {
  const bytesIn = (text: string | undefined): number => Number(text) || Infinity;
  const folders = cgroupFolders(read);
  const found = folders.flatMap((folder) => [
    ...LIMIT_FILES.map((name) => bytesIn(read(`${folder}/${name}`))),
    // On cgroup v1, this value also reflects the limits of ancestor cgroups that are not visible in the container.
    bytesIn(/^hierarchical_memory_limit (\d+)/m.exec(read(`${folder}/memory.stat`))?.[1]),
  ]);
  const isSoft = folders.some(
    (folder) => bytesIn(read(`${folder}/memory.soft_limit_in_bytes`)) === constrainedBytes,
  );
  return Math.min(...found, isSoft ? Infinity : constrainedBytes || Infinity);
}

/** The folders of the process's memory cgroup and of its visible ancestors. */
function cgroupFolders(read: (path: string) => string): string[] {
  const memberships = read("/proc/self/cgroup");
  const v1Path = /^\d+:(?:\w+,)*memory(?:,\w+)*:(.*)$/m.exec(memberships)?.[1];
  const path = v1Path ?? /^0::(.*)$/m.exec(memberships)?.[1];
  if (path === undefined) return [];
  const type = v1Path === undefined ? / - cgroup2 / : / - cgroup \S+ \S*\bmemory\b/;
  const mounts = read("/proc/self/mountinfo")
    .split("\n")
    .filter((line) => type.test(line));
  return mounts.flatMap((line) => {
    const [root = "/", mountPoint = ""] = line.split(" ").slice(3, 5).map(unescaped);
    // A container may have only its own part of the hierarchy mounted.
    const names = posix.relative(root, path).split("/").filter(Boolean);
    if (names[0] === "..") return [];
    return [mountPoint, ...names.map((_, at) => posix.join(mountPoint, ...names.slice(0, at + 1)))];
  });
}

function unescaped(field: string): string {
  return field.replace(/\\([0-7]{3})/g, (_, octal: string) =>
    String.fromCharCode(parseInt(octal, 8)),
  );
}
