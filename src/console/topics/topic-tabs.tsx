/** The groups, partitions and settings of one topic. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import {
  DEFAULT_TOPIC,
  EFFECTIVE_SETTINGS,
  isCompactionSetting,
  printable,
  recordsIn,
  storedSettings,
} from "../../base/index.ts";
import type { TopicInfo, TopicReader } from "../../browser/index.ts";
import { KIND_NAMES } from "../groups/names.tsx";
import {
  Badge,
  Button,
  Card,
  type Column,
  Empty,
  formatBytes,
  formatCount,
  formatPeriod,
  Notice,
  Problem,
  Snippets,
  Table,
} from "../kit/index.ts";
import { consumeExamples } from "../state/examples.ts";
import { usePoll } from "../state/poll.ts";
import { groupHref, hrefOf, navigate } from "../state/router.ts";
import { log } from "../state/server.ts";
import { ChangeTopicDialog, DeleteTopicDialog } from "./topic-dialogs.tsx";

const READER_COLUMNS: readonly Column<TopicReader>[] = [
  {
    title: "Group",
    cell: ({ group }) => (
      <a class="name" href={groupHref(group)}>
        {printable(group)}
      </a>
    ),
  },
  {
    title: "Clients",
    width: "s",
    cell: ({ kind }) => <span class="muted">{KIND_NAMES[kind]}</span>,
  },
  { title: "Lag", width: "m", isNumber: true, cell: ({ lagRecords }) => formatCount(lagRecords) },
];

export function Readers({
  topic,
  mayConsume,
}: {
  readonly topic: string;
  readonly mayConsume: boolean;
}): VNode {
  const { data, error } = usePoll(topic, (signal) => log.topicReaders([topic], { signal }));
  return (
    <>
      <Problem error={error} />
      {data?.incomplete.includes(topic) && (
        <Notice tone="accent">
          More groups read this topic than this list has.{" "}
          <a href={hrefOf("/groups")}>Show all groups</a>.
        </Notice>
      )}
      <div class="card">
        {data?.readers.length === 0 ? (
          <Empty
            icon="groups"
            title="No group reads this topic"
            text="The workers of a group share the records, and the server stores their progress. A group of Kafka’s clients appears after its first commit."
          >
            {mayConsume && <Snippets of={consumeExamples(topic)} />}
          </Empty>
        ) : (
          <Table
            label="Groups"
            columns={READER_COLUMNS}
            rows={data?.readers}
            keyOf={({ group }) => group}
          />
        )}
      </div>
    </>
  );
}

export function Partitions({ topic }: { readonly topic: TopicInfo }): VNode {
  const rows = topic.partitions.map((each, partition) => ({ ...each, partition }));
  const largestBytes = Math.max(1, ...rows.map(({ sizeBytes }) => sizeBytes));
  const columns: Column<(typeof rows)[number]>[] = [
    {
      title: "Partition",
      width: "xs",
      cell: ({ partition }) => <span class="name">{partition}</span>,
    },
    {
      title: "First offset",
      isNumber: true,
      hiddenOn: "phone",
      cell: ({ lowest }) => formatCount(lowest),
    },
    { title: "Next offset", isNumber: true, cell: ({ next }) => formatCount(next) },
    { title: "Records", isNumber: true, cell: (row) => formatCount(recordsIn(row)) },
    {
      title: "Size",
      isNumber: true,
      // The server does not count the size of `default`.
      cell: ({ sizeBytes }) => formatBytes(topic.name === DEFAULT_TOPIC ? null : sizeBytes),
    },
    {
      title: "Relative size",
      width: "xl",
      hiddenOn: "phone",
      cell: ({ sizeBytes }) => {
        const width = `${Math.round((100 * sizeBytes) / largestBytes)}%`;
        return (
          <span class="share" role="img" aria-label={`${width} of the largest`} style={{ width }} />
        );
      },
    },
  ];
  return (
    <div class="card">
      <Table
        label="Partitions"
        columns={columns}
        rows={rows}
        keyOf={({ partition }) => partition}
      />
    </div>
  );
}

interface Setting {
  readonly name: string;
  readonly value: string;
  readonly source: "Default" | "Set" | "Only stored";
}

function settingsOf(topic: TopicInfo): Setting[] {
  const settings = storedSettings(topic);
  const effective = Object.entries(EFFECTIVE_SETTINGS)
    .filter(([name]) => topic.name !== DEFAULT_TOPIC || name.startsWith("retention."))
    .filter(
      ([name]) => !isCompactionSetting(name) || topic.compaction !== undefined || name in settings,
    )
    .map(([name, { fallback }]): Setting => {
      const value = settings[name] ?? fallback;
      return { name, value, source: value === fallback ? "Default" : "Set" };
    });
  const stored = Object.entries(settings)
    .filter(([name]) => !Object.hasOwn(EFFECTIVE_SETTINGS, name))
    .map(([name, value]): Setting => ({ name, value, source: "Only stored" }));
  return [...effective, ...stored];
}

/** A number of milliseconds or bytes in the unit that a person would choose. */
function meaningOf({ name, value }: Setting): string | undefined {
  const format = name.endsWith(".ms")
    ? formatPeriod
    : name.endsWith(".bytes")
      ? formatBytes
      : undefined;
  if (format === undefined || !/^-?\d+$/.test(value)) return undefined;
  return Number(value) < 0 || !Number.isSafeInteger(Number(value))
    ? "Unlimited"
    : format(Number(value));
}

const SETTING_COLUMNS: readonly Column<Setting>[] = [
  {
    title: "Setting",
    cell: ({ name }) => (
      <span class="mono" title={printable(name)}>
        {printable(name)}
      </span>
    ),
  },
  {
    title: "Value",
    cell: (setting) => (
      <span class="row" title={printable(setting.value)}>
        <span class="mono truncated">{printable(setting.value)}</span>
        <span class="faint">{meaningOf(setting)}</span>
      </span>
    ),
  },
  {
    title: "Source",
    width: "m",
    hiddenOn: "phone",
    cell: ({ source }) =>
      source === "Default" ? (
        <span class="faint">{source}</span>
      ) : (
        <Badge tone={source === "Set" ? "accent" : undefined}>{source}</Badge>
      ),
  },
];

export function Settings({
  topic,
  mayChange,
}: {
  readonly topic: TopicInfo;
  readonly mayChange: boolean;
}): VNode {
  const [dialog, open] = useState<"change" | "delete">();
  const close = (): void => open(undefined);
  return (
    <>
      <Card
        title="Settings"
        note="The names are Kafka’s. Retention applies to each partition."
        actions={mayChange && <Button onClick={() => open("change")}>Change</Button>}
      >
        <Table
          label="Settings"
          columns={SETTING_COLUMNS}
          rows={settingsOf(topic)}
          keyOf={({ name }) => name}
        />
      </Card>
      {mayChange && topic.name !== DEFAULT_TOPIC && (
        <Card
          title="Delete this topic"
          note="Its records are deleted on all servers. This cannot be undone."
          actions={
            <Button icon="trash" onClick={() => open("delete")}>
              Delete topic
            </Button>
          }
        />
      )}
      {dialog === "change" && <ChangeTopicDialog topic={topic} onClose={close} />}
      {dialog === "delete" && (
        <DeleteTopicDialog
          name={topic.name}
          onClose={close}
          onDeleted={() => navigate(hrefOf("/topics"))}
        />
      )}
    </>
  );
}
