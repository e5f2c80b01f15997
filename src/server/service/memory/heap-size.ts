import { getHeapStatistics } from "node:v8";

const MiB = 2 ** 20;
/** The young generation of Node 20, with which the shares of the heap were measured. */
const YOUNG_BYTES = 48 * MiB;
const OLD_SPACE_FLAG = /--max[-_]old[-_]space[-_]size(-percentage)?[= ](\d+)/g;

/**
 * The heap from which the limits for callers are derived. V8's limit includes the young generation, where calls do not
 * stay. Node 24 gives that up to 192 MiB, however small the old space is. V8 does not report the size of either, so
 * this reads the flag. Without one, the young generation is a small part of the heap.
 */
export function usableHeapBytes(
  memoryBytes: number,
  limitBytes: number = getHeapStatistics().heap_size_limit,
  flags: string = [process.env["NODE_OPTIONS"], ...process.execArgv].join(" "),
): number {
  const given = [...flags.matchAll(OLD_SPACE_FLAG)];
  // As in Node, a percentage wins over a size, and otherwise the last flag.
  const [, isPercent, value] = given.findLast(([, percent]) => percent) ?? given.at(-1) ?? [];
  const oldBytes = Number(value) * (isPercent ? memoryBytes / 100 : MiB);
  return oldBytes > 0 ? Math.min(limitBytes, oldBytes + YOUNG_BYTES) : limitBytes;
}
