/**
 * glibc's allocator raises its mmap threshold whenever a large block is freed, and each thread's arena then keeps freed
 * buffers of up to that size. An environment variable fixes the threshold, but glibc reads it only when a program
 * starts. See mallopt(3).
 */
import { readKernelFile } from "./cgroup.ts";

const GLIBC = /\/libc(\.so\.6|-2\.\d+\.so)\b/;
const REPLACEMENTS = /\/lib(je|tc|mi)malloc/;
const FIXED_THRESHOLD = /(^|\0)MALLOC_MMAP_THRESHOLD_=\d|glibc\.malloc\.mmap_threshold=/;

/** Makes glibc return each freed block of 128 KiB or more to the system. */
export const FIXED_THRESHOLD_ENV = { MALLOC_MMAP_THRESHOLD_: "131072" } as const;

/** From this memory limit on, the budgets leave room for the freed memory that glibc keeps. */
export const DEFAULT_ALLOCATOR_BYTES_MIN: number = 512 * 2 ** 20;

/**
 * Whether the process uses glibc's allocator with its dynamic threshold. This reads the initial environment, because
 * `process.env` also has variables that glibc has not seen, such as those of `--env-file`.
 */
export function keepsFreedMemory(
  environ: string = readKernelFile("/proc/self/environ"),
  maps: string = readKernelFile("/proc/self/maps"),
): boolean {
  return GLIBC.test(maps) && !REPLACEMENTS.test(maps) && !FIXED_THRESHOLD.test(environ);
}
