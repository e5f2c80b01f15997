import { totalmem } from "node:os";
import { getHeapStatistics } from "node:v8";
import { MEASURED_YOUNG_BYTES } from "./memory-plan.ts";

const MiB = 2 ** 20;
const OLD_SPACE_FLAG = /--max[-_]old[-_]space[-_]size(-percentage)?[= ](\d+)/g;

/** The options with which Node was started. */
export function nodeFlags(): string {
  return [process.env["NODE_OPTIONS"], ...process.execArgv].join(" ");
}

/**
 * The amount of memory that `--max-old-space-size-percentage` refers to. Node's figure can differ from the process's
 * real limit (see `cgroup.ts`).
 */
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
 * The heap size from which the request limits are derived.
 *
 * V8's heap limit can overstate it, because that limit includes the young generation, while long-running calls end up
 * in the old generation. Node 24 gives the young generation up to 192 MiB, however small the old one is. V8 does not
 * report the two limits separately, so this reads `--max-old-space-size`. Without that flag, the young generation is a
 * small part of the heap, and V8's limit is used as is.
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
