/**
 * Temporarily overrides V8's heap flags while a schema thread starts. These flags are process-wide and take precedence
 * over a worker's `resourceLimits`: with `--max-old-space-size=4096`, each thread could use 4 GiB.
 *
 * V8 reads the flags only when it creates a heap. They are restored afterwards, so that an application that embeds the
 * server still starts its own threads with its original flags.
 */
import { setFlagsFromString } from "node:v8";
import { nodeFlags, nodeMemoryBytes } from "#memory";

const HEAP_FLAG = /--(max[-_](?:heap|(?:old|semi)[-_]space)[-_]size)(-percentage)?[= ](\d+)/g;

/** For each heap flag of the process: the setting to use while a thread starts, and the original setting to restore. */
function changedFlags(): (readonly [own: string, former: string])[] {
  const memoryMiB = nodeMemoryBytes() / 2 ** 20;
  return [...nodeFlags().matchAll(HEAP_FLAG)].map(([, name, isPercent, value]) => {
    const sizeMiB = isPercent ? Math.floor((memoryMiB * Number(value)) / 100) : value;
    return [`--${name}=0`, `--${name}=${sizeMiB}`] as const;
  });
}

let startingCount = 0;
let changed: ReturnType<typeof changedFlags> = [];

/** Clears the heap flags, so that new threads get their own limits. Returns a function that restores the flags. */
export function setThreadFlags(): () => void {
  if (startingCount++ === 0) {
    changed = changedFlags();
    for (const [own] of changed) setFlagsFromString(own);
  }
  return () => {
    if (--startingCount === 0) for (const [, original] of changed) setFlagsFromString(original);
  };
}
