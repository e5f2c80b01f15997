/** What waits for compaction in each partition, and what its last round has removed. */
import type { VNode } from "preact";
import { compactionOf, type PartitionCompaction, storedSettings } from "../../base/index.ts";
import type { TopicInfo } from "../../browser/index.ts";
import {
  Badge,
  Card,
  type Column,
  formatBytes,
  formatCount,
  formatTime,
  Notice,
  sentence,
  Table,
} from "../kit/index.ts";

interface Row extends PartitionCompaction {
  readonly partition: number;
}

const COLUMNS: readonly Column<Row>[] = [
  {
    title: "Partition",
    width: "xs",
    cell: ({ partition }) => <span class="name">{partition}</span>,
  },
  {
    title: "Waiting from offset",
    isNumber: true,
    hiddenOn: "phone",
    cell: ({ waitingFrom }) => formatCount(waitingFrom),
  },
  { title: "Waiting", isNumber: true, cell: ({ waitingBytes }) => formatBytes(waitingBytes) },
  {
    title: "Last round",
    isNumber: true,
    hiddenOn: "phone",
    cell: ({ lastRound }) =>
      lastRound ? formatTime(lastRound.timeMs) : <span class="faint">None yet</span>,
  },
  {
    title: "Removed records",
    isNumber: true,
    cell: ({ lastRound }) => (lastRound ? formatCount(lastRound.removedRecords) : "–"),
  },
  {
    title: "Removed size",
    isNumber: true,
    hiddenOn: "tablet",
    cell: ({ lastRound }) => formatBytes(lastRound?.removedBytes ?? null),
  },
];

export function Compaction({ topic }: { readonly topic: TopicInfo }): VNode | null {
  const rows = topic.partitions.flatMap(({ compaction }, partition) =>
    compaction === undefined ? [] : [{ partition, ...compaction }],
  );
  if (rows.length === 0) return null;
  return (
    <Card
      title="Compaction"
      note="A round removes each record that has a later one with the same key."
    >
      <Table
        label="Compaction"
        columns={COLUMNS}
        rows={rows}
        keyOf={({ partition }) => partition}
      />
    </Card>
  );
}

/** Says why a topic with the policy `compact` has no rounds. */
export function CompactionProblem({ topic }: { readonly topic: TopicInfo }): VNode | null {
  const compaction = compactionOf(storedSettings(topic));
  if (compaction.state === "invalid") {
    return (
      <Notice tone="warning" title="Compaction is stopped">
        {sentence(compaction.problem)}
      </Notice>
    );
  }
  if (compaction.state !== "disabled") return null;
  return (
    <Notice tone="accent" title="Compaction is not enabled">
      This topic keeps the older records of each key until it gets the setting
      compaction.enabled=true.
    </Notice>
  );
}

export function CompactionBadge({
  state,
}: {
  readonly state: TopicInfo["compaction"];
}): VNode | null {
  if (state === undefined) return null;
  return state === "enabled" ? (
    <Badge>Compacted</Badge>
  ) : (
    <Badge tone="warning">Not compacted</Badge>
  );
}
