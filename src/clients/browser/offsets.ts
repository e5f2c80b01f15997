import type { HeldRange, Offsets, PartitionEnds } from "#base";
import type { SignalOptions } from "#clients/core";
import { asObject, type Json } from "./record-json.ts";

export type { Offsets };

export interface OffsetsOptions extends SignalOptions {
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

/** The field `held_back` of an answer, to spread into its result. */
export function heldBackIn({ held_back: list }: Json): { readonly heldBack?: HeldRange[] } {
  if (!Array.isArray(list)) return {};
  const heldBack = list.map((each: unknown) => {
    const { partition, from, to } = asObject(each);
    return { partition: Number(partition), from: Number(from), to: Number(to) };
  });
  return { heldBack };
}
