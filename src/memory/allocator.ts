import { readKernelFile } from "./cgroup.ts";

const GLIBC = /\/libc(\.so\.6|-2\.\d+\.so)\b/;
const REPLACEMENTS = /\/lib(je|tc|mi)malloc/;

/**
 * Whether the process uses glibc's allocator with its dynamic mmap threshold. Freeing a large block raises that
 * threshold, and each thread's arena then keeps freed buffers of up to that size. Node cannot change this at run time.
 */
export function keepsFreedMemory(
  env: NodeJS.ProcessEnv = process.env,
  maps: string = readKernelFile("/proc/self/maps"),
): boolean {
  const hasFixedThreshold =
    Boolean(env["MALLOC_MMAP_THRESHOLD_"]) ||
    (env["GLIBC_TUNABLES"] ?? "").includes("glibc.malloc.mmap_threshold=");
  return GLIBC.test(maps) && !REPLACEMENTS.test(maps) && !hasFixedThreshold;
}
