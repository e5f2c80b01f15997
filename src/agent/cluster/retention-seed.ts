import { BASE_LEVEL, ProglogError } from "#base";
import type { Observer } from "#base";
import type { Replica, RetentionRule } from "#cluster/replica";

/**
 * Writes this server's retention settings to a new log. From then on, all servers use the values stored in the log,
 * which an operator changes with `proglog cluster set`. If the log is not new, this only warns about settings that
 * differ from the stored values.
 */
export async function seedRetention(
  replica: Replica,
  wanted: RetentionRule,
  observer: Observer,
): Promise<void> {
  const { retentionBytes, retentionMs } = wanted;
  if (retentionBytes === 0 && retentionMs === 0) return;
  const rule = { retentionBytes, retentionMs };
  if (!isNew(replica)) {
    warnIfDifferent(replica.retention.rule, rule, observer);
    return;
  }
  if (replica.isLeading) {
    await replica.retention.set(rule);
    return;
  }
  const stop = replica.onChange(() => {
    if (!replica.isLeading) return;
    stop();
    // The log is no longer new, so leave its retention unchanged. Warn if it differs from the settings, because an
    // earlier leader may have crashed before applying them.
    if (!isNew(replica)) {
      warnIfDifferent(replica.retention.rule, rule, observer);
      return;
    }
    replica.retention.set(rule).catch((caught: unknown) => {
      const { code, message } = ProglogError.from(caught);
      observer.log("warn", "retention.not-set", { code, reason: message });
    });
  });
}

/** A log counts as new if it has at most the initial entry of its first leader, and the one with the feature level. */
function isNew({ status, levels }: Replica): boolean {
  return status.lastIndex <= (levels.current >= BASE_LEVEL ? 2 : 1);
}

function warnIfDifferent(present: RetentionRule, wanted: RetentionRule, observer: Observer): void {
  const { retentionBytes, retentionMs } = present;
  if (retentionBytes === wanted.retentionBytes && retentionMs === wanted.retentionMs) return;
  observer.log("warn", "retention.settings-ignored", {
    retention_bytes: retentionBytes,
    retention_ms: retentionMs,
    reason:
      "retention-ms and retention-bytes apply to new logs only, so the topic named default keeps its current retention: to change it, use proglog cluster set",
  });
}
