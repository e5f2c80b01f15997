import { ProglogError } from "#base";
import { GROUP_ERROR } from "#groups/kafka/core";

/** The error for a request that this server cannot coordinate. Nothing was changed. */
export function notCoordinating(): ProglogError {
  const text = "this server is not the leader, or has not loaded the consumer groups yet: retry";
  return new ProglogError("NOT_LEADER", text, { notAppended: true });
}

/** Converts an error from matching the subscription pattern to a ConsumerGroupHeartbeat error code. */
export function heartbeatErrorOf({ code }: ProglogError): number {
  return code === "INVALID_ARGUMENT"
    ? GROUP_ERROR.invalidPattern
    : GROUP_ERROR.coordinatorNotAvailable;
}
