import type { Offsets, PartitionEnds } from "#base";
import type { ConsistencyOptions, SignalOptions } from "#clients/core";
import type { Json } from "./record-json.ts";

export type { Offsets };

export interface OffsetsOptions extends SignalOptions, ConsistencyOptions {
  readonly timestampMs?: number | undefined;
}

export function offsetsFromJson({ lowest, next, stable, at_timestamp: at }: Json): Offsets {
  return {
    lowest: Number(lowest),
    next: Number(next),
    atTimestamp: typeof at === "number" ? at : undefined,
    ...(typeof stable === "number" && { stable }),
  };
}

export function endsFromJson(json: Json): PartitionEnds {
  const { next, stable } = offsetsFromJson(json);
  const { visible_end: end } = json;
  return { next, stable, visibleEnd: typeof end === "number" ? end : undefined };
}
