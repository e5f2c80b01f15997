/** Topics as `topic list` and `topic describe` print them. */
import {
  backlogLimitOf,
  compactionOf,
  deferredUntilOf,
  partitionLabel,
  recordsIn,
  retentionOf,
  unfinishedText,
  storedSettings,
} from "#base";
import type { PartitionCompaction, TopicInfo } from "#base";
import { table } from "./table.ts";
import { counted } from "./words.ts";

export const TOPIC_HEADINGS: readonly string[] = [
  "topic",
  "partitions",
  "records",
  "bytes",
  "retention",
];
const PARTITION_HEADINGS = ["partition", "lowest offset", "next offset", "records", "bytes"];
const COMPACTION_HEADINGS = [
  "partition",
  "waiting from",
  "waiting bytes",
  "last round",
  "removed records",
  "removed bytes",
];

export function recordsOf({ partitions }: TopicInfo): number {
  return partitions.reduce((sum, each) => sum + recordsIn(each), 0);
}

function bytesOf({ partitions }: TopicInfo): number {
  return partitions.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0);
}

const STATES = {
  none: "",
  enabled: "last value of each key",
  disabled: "compaction not enabled",
  invalid: "compaction stopped",
} as const;

function retentionInWords(topic: TopicInfo): string {
  const { retentionMs, retentionBytes } = retentionOf(topic.settings);
  const { state } = compactionOf(storedSettings(topic));
  const age = retentionMs < 0 ? "" : `${retentionMs} ms`;
  const size = retentionBytes < 0 ? "" : `${retentionBytes} bytes`;
  const forever = age + size === "" && state !== "enabled" ? "forever" : "";
  const kept = unfinishedText(topic.settings);
  return [age, size, forever, kept, STATES[state]].filter((part) => part !== "").join(", ");
}

/** Explains why compaction is stopped or late on a compacted topic, and what to do. Undefined if nothing is wrong. */
function compactionProblem(topic: TopicInfo): string | undefined {
  const compaction = compactionOf(storedSettings(topic));
  if (compaction.state === "invalid") return `compaction is stopped: ${compaction.problem}`;
  const untilMs = deferredUntilOf(topic);
  if (untilMs !== undefined) {
    return `compaction is overdue (max.compaction.lag.ms) but throttled until ${new Date(untilMs).toISOString()}, because it is rewriting much more data than clients are appending: raise --compaction-extra-bytes-per-hour on the servers`;
  }
  if (compaction.state !== "disabled") return undefined;
  return `compaction is not enabled: enable it with proglog topic set ${topic.name} --compact`;
}

export function rowOf(topic: TopicInfo): string[] {
  const numbers = [topic.partitions.length, recordsOf(topic), bytesOf(topic)];
  return [topic.name, ...numbers.map(String), retentionInWords(topic)];
}

export function described(topic: TopicInfo): string {
  const { name, partitions } = topic;
  const size = `${counted(recordsOf(topic), "record")}, ${counted(bytesOf(topic), "byte")}`;
  const rows = partitions.map((each, partition) =>
    [partitionLabel(topic, partition), each.lowest, each.next, recordsIn(each), each.sizeBytes].map(
      String,
    ),
  );
  const rounds = partitions.flatMap(({ compaction }, partition) =>
    compaction === undefined ? [] : [compactionRow(partition, compaction)],
  );
  const pairs = Object.entries(storedSettings(topic)).sort(([a], [b]) => (a < b ? -1 : 1));
  const limitBytes = backlogLimitOf(topic.settings);
  const backlog = limitBytes < 0 ? "" : `; backlog limit: ${counted(limitBytes, "byte")}`;
  const paragraphs = [
    `${name}: ${counted(partitions.length, "partition")}, ${size}; retention: ${retentionInWords(topic)}${backlog}`,
    table([PARTITION_HEADINGS, ...rows]),
    compactionProblem(topic),
    rounds.length === 0 ? undefined : table([COMPACTION_HEADINGS, ...rounds]),
    pairs.length === 0 ? undefined : table([["setting", "value"], ...pairs]),
  ];
  return paragraphs.filter((each) => each !== undefined).join("\n\n");
}

function compactionRow(partition: number, compaction: PartitionCompaction): string[] {
  const { waitingFrom, waitingBytes, lastRound } = compaction;
  const round =
    lastRound === undefined
      ? ["none", "-", "-"]
      : [
          new Date(lastRound.timeMs).toISOString(),
          lastRound.removedRecords,
          lastRound.removedBytes,
        ];
  return [partition, waitingFrom, waitingBytes, ...round].map(String);
}
