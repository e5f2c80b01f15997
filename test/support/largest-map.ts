/**
 * Runs `work`, and returns the final size of the largest `Map` to which it has added. That finds a leak in a private
 * table, which has no other effect. A heap snapshot would take seconds.
 */
export function largestMapAfter(work: () => void): number {
  const maps = new Set<Map<unknown, unknown>>();
  const original = Object.getOwnPropertyDescriptor(Map.prototype, "set") as PropertyDescriptor;
  const set = original.value as Map<unknown, unknown>["set"];
  Object.defineProperty(Map.prototype, "set", {
    value(this: Map<unknown, unknown>, key: unknown, value: unknown) {
      maps.add(this);
      return set.call(this, key, value);
    },
  });
  try {
    work();
  } finally {
    Object.defineProperty(Map.prototype, "set", original);
  }
  let largest = 0;
  for (const { size } of maps) largest = Math.max(largest, size);
  return largest;
}
