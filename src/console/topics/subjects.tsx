/** The subjects of the schema registry, including those that belong to no topic. */
import type { VNode } from "preact";
import { printable } from "#base";
import {
  type Column,
  Empty,
  PageHeader,
  Printable,
  Problem,
  SearchBox,
  Snippets,
  Table,
} from "../kit/index.ts";
import { schemaExamples } from "../state/examples.ts";
import { usePoll } from "../state/poll.ts";
import { hrefOf, navigate, useRoute } from "../state/router.ts";
import { askRegistry } from "../state/server.ts";
import { loadSubject, Versions } from "./schema-tab.tsx";

const COLUMNS: readonly Column<string>[] = [
  {
    title: "Subject",
    cell: (subject) => (
      <Printable class="name" href={hrefOf("/subject", { subject })} text={subject} />
    ),
  },
];

export function SubjectsPage(): VNode {
  const { path, query } = useRoute();
  const filter = query.get("filter") ?? "";
  const { data, error } = usePoll("subjects", (signal) =>
    askRegistry<string[]>("/subjects", signal),
  );
  const rows = data?.filter((name) => name.toLowerCase().includes(filter.toLowerCase()));
  return (
    <>
      <PageHeader title="Schemas" />
      <div class="toolbar">
        <SearchBox
          label="Filter by name"
          value={filter}
          onChange={(typed) => navigate(hrefOf(path, { filter: typed }), { replace: true })}
        />
      </div>
      <Problem error={error} />
      {(data !== undefined || error === undefined) && (
        <div class="card">
          {rows?.length !== 0 ? (
            <Table
              key={filter}
              label="Schemas"
              columns={COLUMNS}
              rows={rows}
              keyOf={(name) => name}
            />
          ) : filter !== "" ? (
            <Empty
              icon="search"
              title="No schemas"
              text={`No subject names contain “${printable(filter)}”.`}
            />
          ) : (
            <Empty
              icon="schemas"
              title="No schemas yet"
              text="Subjects will appear here once a client registers a schema."
            >
              <Snippets of={schemaExamples("orders")} />
            </Empty>
          )}
        </div>
      )}
    </>
  );
}

export function SubjectPage({ name }: { readonly name: string }): VNode {
  const { data, error } = usePoll(name, (signal) => loadSubject(name, signal));
  return (
    <>
      <PageHeader
        title={printable(name) || "Subject"}
        parent={{ title: "Schemas", href: hrefOf("/subjects") }}
      />
      <Problem error={error} />
      {data && <Versions {...data} />}
      {data === null && (
        <div class="card">
          <Empty
            icon="search"
            title="This subject does not exist"
            text="It will appear here once a client registers a schema for it."
          />
        </div>
      )}
    </>
  );
}
