import { ProglogError } from "#base";
import { GROUP_ERROR } from "#groups/kafka/core";

/** The error for a request that this server cannot coordinate. Nothing was changed. */
export function notCoordinating(): ProglogError {
  const text = "this server is not the leader, or has not loaded the consumer groups yet: retry";
  return new ProglogError("NOT_LEADER", text, { notAppended: true });
}

/**
 * Converts an error to a ConsumerGroupHeartbeat error code. The error comes either from matching the subscription
 * pattern, or from raising the cluster's feature level.
 */
export function heartbeatErrorOf({ code, details }: ProglogError): number {
  if (code === "INVALID_ARGUMENT") return GROUP_ERROR.invalidPattern;
  if (code === "NOT_LEADER") return GROUP_ERROR.notCoordinator;
  const needsUpgrade = details["retryable"] === "false";
  return needsUpgrade ? GROUP_ERROR.unsupportedVersion : GROUP_ERROR.coordinatorNotAvailable;
}
