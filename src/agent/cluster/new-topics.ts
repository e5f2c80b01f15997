/** The retention that new topics get from the server's settings. */
import { isInternalName, unfinishedSetting } from "#base";
import type { Observer } from "#base";
import type { Replica } from "#cluster/replica";
import type { AgentConfig } from "../config/settings.ts";

type Limits = Pick<
  AgentConfig,
  | "retentionMs"
  | "retentionBytes"
  | "topicRetentionMs"
  | "topicRetentionBytes"
  | "topicKeepUnfinished"
>;

/**
 * Sets the default retention of new topics from `topic-retention-*` and `topic-keep-unfinished`.
 *
 * They are easily confused with `retention-ms` and `retention-bytes`, which apply only to the `default` topic. If only
 * that pair is set, this logs one warning as soon as another user topic exists.
 */
export function configureNewTopics(replica: Replica, config: Limits, observer: Observer): void {
  const { retentionMs, retentionBytes, topicRetentionMs: ms, topicRetentionBytes: bytes } = config;
  let mustWarn = retentionMs + retentionBytes > 0 && ms + bytes === 0;
  const onCreate = (topic: string): void => {
    if (!mustWarn || isInternalName(topic)) return;
    mustWarn = false;
    const reason =
      "retention-ms and retention-bytes apply only to the topic named default: set topic-retention-ms or topic-retention-bytes for new topics, and use proglog topic set for existing ones";
    observer.log("warn", "retention.topics-not-covered", { topic, reason });
  };
  for (const name of replica.topicTable.names) onCreate(name);
  const retention = {
    ...(ms > 0 && { "retention.ms": String(ms) }),
    ...(bytes > 0 && { "retention.bytes": String(bytes) }),
    ...(config.topicKeepUnfinished && unfinishedSetting(true)),
  };
  replica.appends.newTopics = { retention, onCreate };
}
