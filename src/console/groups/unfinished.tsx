/** The running, failing and postponed records, which block later records with the same key. */
import type { VNode } from "preact";
import {
  type ChangeGroupRequest,
  type GroupLaneState,
  laneStateOf,
  printable,
  runningMsOf,
  stuckKeysOf,
} from "#base";
import { type GroupLane, type GroupTopic, ProglogError } from "#clients/browser";
import { Button, Card, formatAge, formatCount, plural, usePages } from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { topicHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import type { Control } from "./group-dialogs.tsx";
import { type ListProps, previewOf, RecordRow } from "./record-row.tsx";

const LISTS = {
  running: {
    title: "Long-running handlers",
    note: "These handlers have not returned yet. If one hangs, skip its record.",
  },
  failing: {
    title: "Stuck keys",
    note: "These records are failing. Each blocks later records with its key until it succeeds or you skip it.",
  },
  postponed: {
    title: "Postponed records",
    note: "Handlers asked for these records to be redelivered later.",
  },
} as const;

interface Row extends GroupLane {
  /**
   * `topic` is the topic that stores the record. `id` identifies the row, and is derived from the record's position.
   */
  readonly topic: string;
  readonly id: string;
}

/** Record keys by row id. A key is null if the record has none or cannot be read. */
type Keys = ReadonlyMap<string, string | null>;

/**
 * Fetches each row's key by reading its record, unless the key is already in `known`. The keys in the server's group
 * description cannot be used: some may be missing, and binary ones are not preserved.
 */
async function loadKeys(
  rows: readonly Row[],
  signal: AbortSignal,
  known: Keys | undefined,
): Promise<Keys> {
  const keys = new Map<string, string | null>();
  for (const { id, topic, partition, offset } of rows) {
    const read = (): Promise<string | null> =>
      log
        .topic(topic, { partition })
        .read(offset, { signal })
        .then(
          (record) => (record.offset === offset ? previewOf(record.key) : null),
          (error: unknown) => {
            if (signal.aborted || (error instanceof ProglogError && error.retryable)) throw error;
            return null;
          },
        );
    const key = known?.get(id);
    keys.set(id, key === undefined ? await read() : key);
  }
  return keys;
}

function positionOf({ redriven, partition, offset }: Row): string {
  return redriven
    ? `Dead letter ${formatCount(offset)}`
    : `Partition ${partition}, offset ${formatCount(offset)}`;
}

/**
 * Chooses the list that shows a lane (the unfinished records of one key). A lane moves to the "running" list only after
 * its handler has run for `handlerShownAfterMs`. Otherwise the rows of a busy group would jump between lists.
 */
function listOf(lane: GroupLane): GroupLaneState | undefined {
  const state = laneStateOf(lane);
  if (state !== "running" || runningMsOf(lane) >= limits.handlerShownAfterMs) return state;
  return lane.failures + lane.expiries > 0 ? "failing" : undefined;
}

/**
 * The number of stuck keys. The server does not count a key while its retry is running, but the console still lists
 * that key as failing, so such keys are added here.
 */
export function stuckKeysIn(topic: GroupTopic): number {
  const retrying = topic.lanes.filter((lane) => lane.worker !== null && listOf(lane) === "failing");
  return stuckKeysOf(topic) + retrying.length;
}

function factsOf(row: Row, list: GroupLaneState): string {
  const { failures, expiries, ageMs, worker, waitMs } = row;
  const attempts = failures + expiries;
  if (list === "running") {
    return `Running for ${formatAge(runningMsOf(row))} · attempt ${formatCount(attempts + 1)}`;
  }
  if (list === "postponed") return waitMs > 0 ? `Due in ${formatAge(waitMs)}` : "Due";
  const next = worker !== null ? "running" : waitMs > 0 ? `next in ${formatAge(waitMs)}` : "due";
  return `${plural(attempts, "attempt")} in ${formatAge(ageMs)} · ${next}`;
}

export function Unfinished(props: ListProps & { readonly list: GroupLaneState }): VNode | null {
  const { topic, may, suffix, list, confirm } = props;
  const rows = topic.lanes
    .filter((lane) => listOf(lane) === list)
    .map((lane): Row => {
      const name = lane.redriven ? topic.deadTopic : topic.topic;
      return { ...lane, topic: name, id: `${name} ${lane.partition} ${lane.offset}` };
    });
  const { shown, pager } = usePages(rows, limits.recordRows);
  const readable = shown.filter((each) => may.get(each.topic)?.consume);
  const keys = usePoll<Keys>(readable.length > 0 ? "keys" : undefined, (signal, known) =>
    loadKeys(readable, signal, known),
  ).data;
  if (rows.length === 0) return null;
  const mayChange = may.get(topic.topic)?.changeGroups === true;
  const actions = mayChange && list === "failing" && (
    <Button icon="redo" onClick={() => confirm(retryAll(props))}>
      Retry all
    </Button>
  );
  const line = (row: Row): VNode => {
    const { id, partition, offset, worker } = row;
    const key = keys?.get(id);
    const title = key || positionOf(row);
    return (
      <RecordRow
        key={id}
        title={title}
        href={readable.includes(row) ? topicHref(row.topic, { partition, offset }) : undefined}
        facts={factsOf(row, list)}
        error={list === "failing" ? row.error : undefined}
        detail={list === "running" ? `Worker ${printable(worker ?? "")}` : null}
      >
        {mayChange && list !== "running" && (
          <Button
            small
            icon="redo"
            label={`Retry ${title}`}
            onClick={() => confirm(retry(props, row))}
          >
            Retry
          </Button>
        )}
        {mayChange && (
          <Button
            small
            icon="skip"
            label={`Skip ${title}`}
            onClick={() => confirm(skip(props, row, key))}
          >
            Skip
          </Button>
        )}
      </RecordRow>
    );
  };
  return (
    <Card title={LISTS[list].title + suffix} note={LISTS[list].note} actions={actions}>
      <ul>{shown.map(line)}</ul>
      {pager}
    </Card>
  );
}

function skip(
  { group, topic: { topic } }: ListProps,
  row: Row,
  key: string | null | undefined,
): Control {
  const { partition, offset, redriven, worker } = row;
  return {
    title: "Skip this record?",
    action: "Skip record",
    text: (
      <>
        <strong>{positionOf(row)}</strong> will move to the dead-letter queue, and later records
        with {key ? <code class="literal">{key}</code> : "its key"} will be unblocked. You can
        redrive it later.
        {worker !== null &&
          " A handler that ignores its abort signal will keep running, but its result will be discarded."}
      </>
    ),
    run: async (signal) => {
      await log.skipRecord(group, { topic, partition, offset, redriven, signal });
      return "Moved to the dead-letter queue.";
    },
  };
}

function retry(props: ListProps, row: Row): Control {
  const { partition, offset, redriven } = row;
  return {
    ...retrying(props, { retry: { partition, offset, redriven } }),
    title: "Retry this record now?",
    text: (
      <>
        <strong>{positionOf(row)}</strong> will go to the next free worker. A failure counts toward
        the attempt limit.
      </>
    ),
  };
}

function retryAll(props: ListProps): Control {
  const { postponedLanes = 0 } = props.topic;
  return {
    ...retrying(props, { retryAll: true }),
    title: "Retry all waiting records now?",
    isDangerous: postponedLanes > 0,
    text: (
      <>
        This immediately retries {plural(stuckKeysOf(props.topic), "failing record")}
        {postponedLanes > 0 && <strong> and {plural(postponedLanes, "postponed record")}</strong>}.
        Each failure counts toward the attempt limit.
      </>
    ),
  };
}

function retrying(
  { group, topic: { topic } }: ListProps,
  change: Pick<ChangeGroupRequest, "retry" | "retryAll">,
): Omit<Control, "title" | "text"> {
  return {
    action: "Retry now",
    raisesLevel: true,
    run: async (signal) => {
      const { retried, paused } = await log.changeGroup(group, { topic, ...change, signal });
      return `Retrying ${plural(retried, "record")}${paused ? " when the group is resumed" : ""}.`;
    },
  };
}
