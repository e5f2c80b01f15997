/** The delayed records and the schedules of one topic. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { printable } from "#base";
import type { DelayedRecord } from "#clients/browser";
import {
  Button,
  Card,
  type Column,
  Empty,
  formatTime,
  FormDialog,
  None,
  Notice,
  plural,
  Printable,
  Problem,
  sentence,
  Table,
} from "../kit/index.ts";
import { usePoll } from "../state/poll.ts";
import { log } from "../state/server.ts";

const textCell = (text: string | null): VNode =>
  text ? <Printable class="mono" text={text} /> : <None />;

const COLUMNS: readonly Column<DelayedRecord>[] = [
  { title: "Due", cell: ({ atMs }) => formatTime(atMs) },
  { title: "Id", cell: ({ id }) => <Printable class="name" text={id} /> },
  {
    title: "Schedule",
    hiddenOn: "phone",
    cell: ({ cron, timeZone }) => textCell(cron && `${cron} ${timeZone}`),
  },
  { title: "Key", hiddenOn: "tablet", cell: ({ key }) => textCell(key) },
  { title: "Value", hiddenOn: "phone", cell: ({ value }) => textCell(value) },
];

export function Delayed(props: { readonly topic: string; readonly mayCancel: boolean }): VNode {
  const { topic, mayCancel } = props;
  const { data, error } = usePoll(topic, (signal) => log.delayed(topic, { signal }));
  const [chosen, choose] = useState<DelayedRecord>();
  const cancel: Column<DelayedRecord> = {
    title: "Action",
    width: "s",
    cell: (record) => (
      <Button small label={`Cancel ${printable(record.id)}`} onClick={() => choose(record)}>
        Cancel
      </Button>
    ),
  };
  const failed = data?.records.find(({ problem }) => problem !== "");
  const note = data
    ? `${data.approximate ? "About " : ""}${plural(data.count, "pending record")}`
    : "";
  return (
    <>
      <Problem error={error} />
      {failed && (
        <Notice tone="warning" title={`${printable(failed.id)} could not be appended`}>
          {sentence(failed.problem)}
        </Notice>
      )}
      <Card title="Next due" note={note}>
        {data?.count === 0 ? (
          <Empty
            icon="clock"
            title="No record is pending"
            text="A record with a delay or a schedule waits here until it is due."
          />
        ) : (
          <Table
            label="Delayed records"
            columns={mayCancel ? [...COLUMNS, cancel] : COLUMNS}
            rows={data?.records}
            keyOf={({ id }) => id}
          />
        )}
      </Card>
      {chosen && (
        <FormDialog
          title={chosen.cron ? "Remove this schedule?" : "Remove this pending record?"}
          action="Remove"
          isDangerous
          onSubmit={(signal) => log.topic(topic).cancel(chosen.id, { signal })}
          onClose={() => choose(undefined)}
        >
          <p>
            <code class="literal">{printable(chosen.id)}</code> is due at {formatTime(chosen.atMs)}.
            A record that has been appended meanwhile stays in the topic.
          </p>
        </FormDialog>
      )}
    </>
  );
}
