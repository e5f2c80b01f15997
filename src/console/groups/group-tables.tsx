/** The offsets and the members of a group. */
import type { VNode } from "preact";
import type { GroupDetails, GroupMember, GroupPartition } from "#clients/browser";
import { Card, type Column, countColumn, None, Printable, Table } from "../kit/index.ts";
import { topicHref } from "../state/router.ts";

type Of = { readonly group: GroupDetails };

export function memberCount({ members, topics }: GroupDetails): number {
  return topics.reduce((sum, { workers }) => sum + workers.length, members.length);
}

function id(text: string | null): VNode {
  return text ? <Printable class="mono" text={text} /> : <None />;
}

const OFFSET_COLUMNS: readonly Column<GroupPartition>[] = [
  {
    title: "Topic",
    cell: ({ topic }) => <Printable class="name" href={topicHref(topic)} text={topic} />,
  },
  { title: "Partition", width: "xs", isNumber: true, cell: ({ partition }) => partition },
  countColumn("Committed", (row) => row.committed, { width: "m", hiddenOn: "phone" }),
  countColumn("End", (row) => row.end, { width: "m", hiddenOn: "phone" }),
  countColumn("Lag", (row) => row.lagRecords, { width: "s" }),
];

const MEMBER: Column<GroupPartition> = {
  title: "Member",
  width: "xl",
  hiddenOn: "tablet",
  cell: ({ member }) => id(member),
};

export function Offsets({ group: { kind, partitions } }: Of): VNode {
  const columns = kind === "kafka" ? [...OFFSET_COLUMNS, MEMBER] : OFFSET_COLUMNS;
  return (
    <Card title="Offsets" note={partitions.length === 0 ? "No committed offsets yet." : undefined}>
      {partitions.length > 0 && (
        <Table
          label="Offsets"
          columns={columns}
          rows={partitions}
          keyOf={({ topic, partition }) => `${topic} ${partition}`}
        />
      )}
    </Card>
  );
}

export function Members({ group }: Of): VNode {
  const title = group.kind === "kafka" ? "Members" : "Workers";
  if (memberCount(group) === 0) {
    return <Card title={title} note="None are connected, so the group is not making progress." />;
  }
  return (
    <Card title={title}>
      {group.kind === "kafka" ? <KafkaMembers group={group} /> : <Workers group={group} />}
    </Card>
  );
}

function KafkaMembers({ group: { members, partitions } }: Of): VNode {
  const assigned = new Map<string | null, number>();
  for (const { member } of partitions) assigned.set(member, (assigned.get(member) ?? 0) + 1);
  const columns: Column<GroupMember>[] = [
    { title: "Client", cell: ({ clientId }) => <Printable class="name" text={clientId} /> },
    { title: "Member", hiddenOn: "phone", cell: (member) => id(member.id) },
    { title: "Instance", width: "m", hiddenOn: "tablet", cell: ({ instanceId }) => id(instanceId) },
    {
      title: "Host",
      width: "m",
      hiddenOn: "phone",
      cell: ({ clientHost }) => id(clientHost.replace(/^\//, "")),
    },
    countColumn("Partitions", (member) => assigned.get(member.id) ?? 0, { width: "s" }),
  ];
  return <Table label="Members" columns={columns} rows={members} />;
}

function Workers({ group: { topics } }: Of): VNode {
  const rows = topics.flatMap(({ topic, order, workers }) =>
    workers.map((worker) => ({ worker, topic, order })),
  );
  const columns: Column<(typeof rows)[number]>[] = [
    { title: "Worker", cell: ({ worker }) => id(worker) },
    { title: "Topic", width: "xl", cell: ({ topic }) => topic },
    {
      title: "Order",
      width: "s",
      hiddenOn: "phone",
      cell: ({ order }) => <span class="muted">{order === "none" ? "None" : `By ${order}`}</span>,
    },
  ];
  return <Table label="Workers" columns={columns} rows={rows} />;
}
