import { DEFAULT_TOPIC, invalid, zeroRetentions } from "#base";
import type { SetRetentionRequest, SetTopicRequest } from "#base";
import { asWholeNumber } from "./json.ts";

/**
 * The topic `default` has no settings: its retention is changed with `SetRetention`, where 0 means no limit. Returns
 * the equivalent request if `change` affects only the retention of `default`, and undefined otherwise.
 */
export function defaultRetentionOf(change: SetTopicRequest): SetRetentionRequest | undefined {
  const { name: topic, partitions = 0, settings = {} } = change;
  const { "retention.ms": ms, "retention.bytes": bytes, ...others } = settings;
  if (topic !== DEFAULT_TOPIC || (ms ?? bytes) === undefined) return undefined;
  if (partitions > 1 || Object.keys(others).length > 0) return undefined;
  const limitOf = (text: string | undefined, name: string): number | undefined => {
    if (text === undefined) return undefined;
    if (zeroRetentions(settings).includes(name)) {
      throw invalid(
        `${name} for topic "${topic}" must be greater than 0: for no limit, use -1 or unlimited`,
      );
    }
    return text === "" || text === "-1" ? 0 : asWholeNumber(text, name);
  };
  return {
    retentionMs: limitOf(ms, "retention.ms"),
    retentionBytes: limitOf(bytes, "retention.bytes"),
  };
}
