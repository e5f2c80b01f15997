import type { VNode } from "preact";
import { printable } from "#base";
import type { GroupSummary } from "#clients/browser";
import {
  Badge,
  type Column,
  countColumn,
  Empty,
  formatCount,
  None,
  PageHeader,
  Pager,
  plural,
  Printable,
  Problem,
  SearchBox,
  Snippets,
  Table,
  type Tone,
} from "../kit/index.ts";
import { consumeExamples } from "../state/examples.ts";
import { useLatest, usePoll } from "../state/poll.ts";
import { groupHref, usePaging } from "../state/router.ts";
import { log } from "../state/server.ts";
import { GroupState, KIND_COLUMN, OnlyKafka } from "./names.tsx";

function trouble(count: number, tone: Tone): VNode {
  return count === 0 ? <None /> : <Badge tone={tone}>{formatCount(count)}</Badge>;
}

const COLUMNS: readonly Column<GroupSummary>[] = [
  {
    title: "Group",
    cell: ({ name }) => <Printable class="name" href={groupHref(name)} text={name} />,
  },
  { ...KIND_COLUMN, hiddenOn: "tablet" },
  {
    title: "State",
    width: "l",
    hiddenOn: "phone",
    cell: ({ state }) => <GroupState state={state} />,
  },
  countColumn("Members", (row) => row.members, { width: "xs", hiddenOn: "phone" }),
  countColumn("Lag", (row) => row.lagRecords, { width: "s" }),
  {
    title: "Stuck keys",
    width: "s",
    isNumber: true,
    cell: ({ waitingLanes }) => trouble(waitingLanes, "warning"),
  },
  {
    title: "Dead letters",
    width: "s",
    isNumber: true,
    hiddenOn: "phone",
    cell: ({ deadRecords }) => trouble(deadRecords, "danger"),
  },
];

export function GroupsPage(): VNode {
  const { page, key, setPrefix, previous, next } = usePaging();
  const polled = usePoll(key, (signal) => log.groupPage({ ...page, signal }));
  const data = useLatest(polled.data);
  const groups = data?.groups;
  return (
    <>
      <PageHeader title="Groups" />
      <div class="toolbar">
        <SearchBox
          label="Filter by the start of the name"
          value={page.prefix}
          onChange={setPrefix}
        />
      </div>
      <Problem error={polled.error} />
      {(data !== undefined || polled.error === undefined) && (
        <div class="card">
          <OnlyKafka problem={data?.problem} />
          {groups?.length !== 0 ? (
            <Table label="Groups" columns={COLUMNS} rows={groups} keyOf={({ name }) => name} />
          ) : page.prefix !== "" ? (
            <Empty
              icon="search"
              title="No groups"
              text={`No name begins with “${printable(page.prefix)}”.`}
            />
          ) : (
            <Empty
              icon="groups"
              title="No groups yet"
              text="The workers of a group share the records of a topic, and the server stores their progress. Groups of Kafka’s clients appear here too."
            >
              <Snippets of={consumeExamples("orders")} />
            </Empty>
          )}
          {(previous !== undefined || data?.more) && (
            <Pager
              onPrevious={previous}
              onNext={data?.more ? () => next(groups?.at(-1)?.name ?? "") : undefined}
            >
              {plural(groups?.length ?? 0, "group")} on this page
            </Pager>
          )}
        </div>
      )}
    </>
  );
}
