import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { MEASURED_YOUNG_BYTES } from "./memory-plan.ts";

const MiB = 2 ** 20;
const OLD_SPACE_FLAG = /--max[-_]old[-_]space[-_]size(-percentage)?[= ](\d+)/g;

/** The options with which Node was started. */
export function nodeFlags(): string {
  return [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
}

/** The memory to which Node applies a percentage. It can differ from the real limit (`cgroup.ts`). */
export function nodeMemoryBytes(): number {
  return Math.min(process.constrainedMemory() || Infinity, totalmem());
}

/** The limit of the old generation; undefined if no flag sets it. */
export function oldSpaceFlagBytes(
  memoryBytes: number = nodeMemoryBytes(),
  flags: string = nodeFlags(),
): number | undefined {
  const given = [...flags.matchAll(OLD_SPACE_FLAG)];
  // As in Node, a percentage takes precedence over a size. Among flags of the same kind, the last one wins.
  const [, isPercent, value] = given.findLast(([, percent]) => percent) ?? given.at(-1) ?? [];
  return Number(value) * (isPercent ? memoryBytes / 100 : MiB) || undefined;
}

/**
 * The heap size from which the request limits are derived. V8's limit includes the young generation, which cannot hold
 * long-running calls, and Node 24 gives it up to 192 MiB however small the old space is. V8 reports neither size, so
 * this reads the old-space flag. Without that flag, the young generation is a small part of the heap.
 */
export function usableHeapBytes(
  memoryBytes?: number,
  limitBytes: number = getHeapStatistics().heap_size_limit,
  flags?: string,
): number {
  return Math.min(
    limitBytes,
    (oldSpaceFlagBytes(memoryBytes, flags) ?? Infinity) + MEASURED_YOUNG_BYTES,
  );
}
