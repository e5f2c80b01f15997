import type { SignalOptions } from "./endpoint.ts";
import type { Json } from "./record-json.ts";

export interface OffsetsOptions extends SignalOptions {
  readonly timestampMs?: number | undefined;
}

export interface Offsets {
  /** The lowest offset that can be read. */
  readonly lowest: number;
  /** One past the highest committed offset. */
  readonly next: number;
  /** The first offset appended at or after the requested time, if there is one. */
  readonly atTimestamp: number | undefined;
}

export function offsetsFromJson({ lowest, next, at_timestamp: at }: Json): Offsets {
  return {
    lowest: Number(lowest),
    next: Number(next),
    atTimestamp: typeof at === "number" ? at : undefined,
  };
}
