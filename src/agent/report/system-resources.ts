/** What a server can run out of besides disk space and memory. */
import { readdir, statfs } from "node:fs/promises";
import { isOutOfDescriptors } from "#base";
import { descriptorsMax } from "#cluster/transport";

export interface Supply {
  readonly free: number;
  readonly total: number;
}

/** Each is undefined if the system has no such limit, or does not show it. */
export interface SystemResources {
  readonly inodes?: Supply | undefined;
  readonly descriptors?: Supply | undefined;
}

export async function systemResourcesOf(dataDir: string): Promise<SystemResources> {
  const [inodes, descriptors] = await Promise.all([inodesOf(dataDir), ownDescriptors()]);
  return { inodes, descriptors };
}

async function inodesOf(directory: string): Promise<Supply | undefined> {
  const stats = await statfs(directory).catch(() => undefined);
  // File systems such as Btrfs report no total.
  return stats && stats.files > 0 ? { free: stats.ffree, total: stats.files } : undefined;
}

async function ownDescriptors(): Promise<Supply | undefined> {
  let used: number;
  try {
    used = (await readdir("/proc/self/fd")).length;
  } catch (error) {
    if (!isOutOfDescriptors(error)) return undefined;
    used = Infinity;
  }
  const total = descriptorsMax();
  return total === undefined ? undefined : { free: Math.max(0, total - used), total };
}
