/** The codecs of `log.v1.Schedule`. */
import { rejected } from "#base";
import type { ScheduleChange, ScheduleRequest, ScheduleResult } from "#base";
import * as baseLimits from "../../base/limits.ts";
import { codecOf } from "./messages/codec.ts";
import type { Decoder, Encoder } from "./messages/codec.ts";

const CHANGES = {
  max: baseLimits.scheduleChangesMax,
  error: () =>
    rejected(`a call can have ${baseLimits.scheduleChangesMax} changes: use several calls`),
};

const REQUEST = codecOf("ScheduleRequest", {
  isLenient: true,
  limits: { "ScheduleRequest.changes": CHANGES },
});
const RESPONSE = codecOf("ScheduleResponse", { isLenient: true });

/** A client encodes a change when it queues it, to know its size. */
export const encodeChange: Encoder<"ScheduleChange"> = codecOf("ScheduleChange").encode;

/** `changes` are results of `encodeChange`. */
export function encodeScheduleRequest(
  { topic, create }: Omit<ScheduleRequest, "changes">,
  changes: readonly Uint8Array[],
): Buffer {
  // The encoder takes the bytes of an embedded message instead of the message.
  return REQUEST.encode({ topic, create, changes: changes as readonly ScheduleChange[] });
}

export const decodeScheduleRequest: Decoder<"ScheduleRequest"> = REQUEST.decode;

export function encodeScheduleResponse(results: readonly ScheduleResult[]): Buffer {
  return RESPONSE.encode({ results });
}

export function decodeScheduleResponse(bytes: Uint8Array): ScheduleResult[] {
  return [...RESPONSE.decode(bytes).results];
}
