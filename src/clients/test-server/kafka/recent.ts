import * as limits from "../limits.ts";

/** Sets an entry, and drops the oldest one if there are too many. */
export function remember<Value>(map: Map<string, Value>, key: string, value: Value): void {
  map.delete(key);
  map.set(key, value);
  if (map.size > limits.trackedMax) map.delete(map.keys().next().value as string);
}
