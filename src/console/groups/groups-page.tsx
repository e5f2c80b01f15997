import type { VNode } from "preact";
import { printable } from "../../base/index.ts";
import type { GroupSummary } from "../../browser/index.ts";
import {
  Badge,
  type Column,
  Empty,
  formatCount,
  None,
  PageHeader,
  Pager,
  plural,
  Problem,
  SearchBox,
  Snippets,
  Table,
  type Tone,
} from "../kit/index.ts";
import { consumeExamples } from "../state/examples.ts";
import { usePaging } from "../state/paging.ts";
import { useLatest, usePoll } from "../state/poll.ts";
import { groupHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import { GroupState, KIND_NAMES } from "./names.tsx";

function trouble(count: number, tone: Tone): VNode {
  return count === 0 ? <None /> : <Badge tone={tone}>{formatCount(count)}</Badge>;
}

const COLUMNS: readonly Column<GroupSummary>[] = [
  {
    title: "Group",
    cell: ({ name }) => (
      <a class="name" href={groupHref(name)} title={printable(name)}>
        {printable(name)}
      </a>
    ),
  },
  {
    title: "Clients",
    width: "s",
    hiddenOn: "tablet",
    cell: ({ kind }) => <span class="muted">{KIND_NAMES[kind]}</span>,
  },
  {
    title: "State",
    width: "m",
    hiddenOn: "phone",
    cell: ({ state }) => <GroupState state={state} />,
  },
  {
    title: "Members",
    width: "xs",
    isNumber: true,
    hiddenOn: "phone",
    cell: ({ members }) => formatCount(members),
  },
  { title: "Lag", width: "s", isNumber: true, cell: ({ lagRecords }) => formatCount(lagRecords) },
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
