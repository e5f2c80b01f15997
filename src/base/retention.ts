/**
 * Retention values. Released versions gave 0 two meanings: in flags and `openLog` options it keeps all records, but in
 * topic settings it deletes them all, as in Kafka. Every use of 0 therefore gets a warning, while `unlimited` means the
 * same everywhere.
 */
import type { TopicSettings, TopicState } from "./topic.ts";

/** Milliseconds or bytes. `Infinity` is the same as `"unlimited"`. */
export type RetentionLimit = number | "unlimited";

export const RETENTION_SETTINGS = ["retention.ms", "retention.bytes"] as const;

export function isUnlimited(value: unknown): boolean {
  if (typeof value !== "string") return value === Infinity;
  return value.trim().toLowerCase() === "unlimited";
}

/** Replaces `unlimited` with -1 in the retention settings, as Kafka spells it. */
export function withNumericRetention<Value extends string | null>(
  settings: Readonly<Record<string, Value>>,
): Record<string, Value | string> {
  const names = RETENTION_SETTINGS.filter((name) => isUnlimited(settings[name]));
  return { ...settings, ...Object.fromEntries(names.map((name) => [name, "-1"])) };
}

/** Returns the names of the retention settings that are set to 0, which deletes all of the topic's records. */
export function zeroRetentions(settings: TopicSettings): string[] {
  return RETENTION_SETTINGS.filter((name) => /^\s*[+-]?0+\s*$/.test(settings[name] ?? ""));
}

/** The warning for a topic whose retention setting is 0, which deletes all of its records. */
export function zeroDeletesAll(setting: string, topic?: string): string {
  const which = topic === undefined ? "the topic" : `the topic "${topic}"`;
  // The text is part of a successful HTTP response, and `test/released-api` pins it.
  return `${setting}=0 means that all records of ${which} are deleted, also new ones. For no limit, write unlimited`;
}

/** The warning for a retention limit of 0 in a flag, environment variable or option, where 0 means unlimited. */
export function zeroKeepsAll(source: string): string {
  return `${source}: 0 means no limit. Specify unlimited instead, because setting a topic's retention.ms or retention.bytes to 0 deletes all of its records`;
}

export const RETENTION_UNFINISHED = "retention.unfinished";

/**
 * What age and size limits do with records that a group has not finished:
 *
 * - `workers`, the default, waits for the worker groups that exist.
 * - `keep` also waits for Kafka groups, and keeps all records while the topic has no group.
 * - `delete` waits for no group.
 */
export type UnfinishedPolicy = "workers" | "keep" | "delete";

export function unfinishedPolicyOf(settings: TopicSettings | undefined): UnfinishedPolicy {
  const value = settings?.[RETENTION_UNFINISHED];
  return value === "keep" || value === "delete" ? value : "workers";
}

/** Whether age and size limits delete a record only after every group of the topic has finished it. */
export function keepsUnfinished(settings: TopicSettings | undefined): boolean {
  return unfinishedPolicyOf(settings) === "keep";
}

/** Whether age and size limits wait for the topic's worker groups. */
export function waitsForWorkers(settings: TopicSettings | undefined): boolean {
  return unfinishedPolicyOf(settings) !== "delete";
}

/** The policy in a summary of a topic's retention. Empty for the default. */
export function unfinishedText(settings: TopicSettings | undefined): string {
  const texts = { workers: "", keep: "keeps unfinished", delete: "deletes unfinished" };
  return texts[unfinishedPolicyOf(settings)];
}

/** The setting that the option `keepUnfinished` stands for. */
export function unfinishedSetting(keeps: boolean): TopicSettings {
  return { [RETENTION_UNFINISHED]: keeps ? "keep" : "delete" };
}

/** The group has finished all records of a partition below `offset`. */
export interface GroupProgress {
  readonly group: string;
  readonly offset: number;
  readonly isKafka?: boolean;
  /**
   * Set if the partition has this group's dead letters. Each letter below this offset was discarded, or was redriven
   * and is finished. `offset` covers only redriven letters, because the topic's own limits may delete the others.
   */
  readonly lettersFrom?: number;
  /** For a worker group: of the records from `offset` up to `cursor`, only `pendingRecords` are unfinished. */
  readonly cursor?: number;
  readonly pendingRecords?: number;
  /** Returns the average uncompressed size of those records, if it is known. This can start reads. */
  readonly pendingRecordBytes?: () => number | undefined;
}

/** The progress of each group of a topic. */
export type ProgressLookup = (topic: TopicState, partition: number) => readonly GroupProgress[];

/** The groups that a `ProgressLookup` must include. A problem with the Kafka groups affects only `all`. */
export type GroupKinds = "workers" | "all";

/** Gives retention on the leader access to consumer group progress, so that it can keep unfinished records. */
export interface RetentionGuard {
  /**
   * Returns the consumer groups' progress, for planning which records to delete. It is only an estimate, because it may
   * include uncommitted progress. Rejects if the state of these groups is not loaded.
   */
  estimate(kinds: GroupKinds): Promise<ProgressLookup>;
  /** Group progress for logging and for backlog limits. Groups that are not loaded are omitted. */
  readonly loadedProgress: ProgressLookup;
  /** Whether `loadedProgress` has all groups that can make progress on this server. */
  readonly isLoaded: boolean;
  /**
   * Calls `propose` with the groups' committed progress, so that it can propose deleting finished records. `propose`
   * must read the progress before its first `await`, after which it is no longer valid.
   *
   * Group resets and new worker groups on these topics wait until `propose` settles. Kafka offset commits do not wait,
   * because, as in Kafka, they may refer to a deleted offset. Rejects in the same cases as `estimate`.
   */
  removing(
    kinds: GroupKinds,
    topics: ReadonlySet<string>,
    propose: (progressOf: ProgressLookup) => Promise<void>,
  ): Promise<void>;
}
