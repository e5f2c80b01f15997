import { ProglogError } from "#base";

/** The error for a feature that the server has ignored, as it does with every field that it does not know. */
export function needsUpgrade(feature: string): ProglogError {
  const message = `the cluster does not support ${feature}: upgrade all its servers`;
  return new ProglogError("UNKNOWN_METHOD", message, { notAppended: true });
}
