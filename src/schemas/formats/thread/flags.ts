/**
 * V8's flags apply to all threads of a process, and its flags for the heap override `resourceLimits`: with
 * `--max-old-space-size=4096`, each thread could take 4 GiB. V8 reads them only when it creates a heap, so they
 * are changed while a thread starts. Then they are restored, for the threads of a program that embeds the server.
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
