/** A group's dead letters: the records that it has given up on. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type GroupTopic, type HttpRecord, textOf } from "#clients/browser";
import {
  Button,
  Card,
  ConfirmDialog,
  formatCount,
  formatZonedTime,
  plural,
  Problem,
  toast,
  usePageRange,
} from "../kit/index.ts";
import * as limits from "../limits.ts";
import { useLatest, usePoll } from "../state/poll.ts";
import { topicHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import { useFailureTimes } from "./failure-times.ts";
import type { Control } from "./group-dialogs.tsx";
import { openRanges } from "./open-letters.ts";
import { type ListProps, previewOf, RecordRow } from "./record-row.tsx";

interface Letter {
  readonly offset: number;
  /** The timestamp of the original record. */
  readonly timestampMs: number;
  readonly title: string;
  readonly detail: string | null;
  readonly error: string;
  readonly facts: string;
}

interface Letters {
  /** The offset ranges that were read, serialised for comparison. */
  readonly read: string;
  readonly newestFirst: readonly Letter[];
}

function letterOf({ offset, timestampMs, key, value, headers }: HttpRecord): Letter {
  const header = (of: string): Uint8Array | null =>
    headers.find((each) => each.key === `proglog-${of}`)?.value ?? null;
  const number = (of: string): number => Number(previewOf(header(of)) ?? Number.NaN);
  const attempts = number("attempts");
  const partition = number("partition");
  const origin = number("offset");
  // Clients can append to the topic too, so a dead letter may lack these headers.
  const facts = Number.isNaN(attempts + partition + origin)
    ? "Unknown origin"
    : `${plural(attempts, "attempt")} · partition ${partition}, offset ${formatCount(origin)}`;
  const error = textOf(header("error")?.subarray(0, limits.errorBytes) ?? null);
  const title = previewOf(key) || `Dead letter ${formatCount(offset)}`;
  return { offset, timestampMs, title, detail: previewOf(value), error, facts };
}

async function loadLetters(
  { deadTopic, settled = [] }: GroupTopic,
  rows: { readonly from: number; readonly to: number },
  signal: AbortSignal,
  known: Letters | undefined,
): Promise<Letters> {
  const topic = log.topic(deadTopic, { partition: 0 });
  const { lowest, next } = await topic.offsets({ signal });
  const ranges = openRanges({ from: lowest, to: next }, settled, rows.from, rows.to - rows.from);
  const read = JSON.stringify(ranges);
  if (known?.read === read) return known;
  const newestFirst: Letter[] = [];
  for (const { from, to } of ranges) {
    for await (const record of topic.records({ from, limit: to - from, decode: true, signal })) {
      if (record.offset < to) newestFirst.unshift(letterOf(record));
    }
  }
  return { read, newestFirst };
}

export function DeadLetters(props: ListProps): VNode {
  const { topic, may, suffix, confirm } = props;
  const { deadTopic, deadRecords } = topic;
  const deadTopicPermissions = may.get(deadTopic);
  const mayRead = deadTopicPermissions?.consume === true;
  const mayRedrive =
    may.get(topic.topic)?.changeGroups === true && deadTopicPermissions?.changeGroups === true;
  const source = (
    <>
      {" "}
      in{" "}
      <a class="link" href={topicHref(deadTopic)}>
        {deadTopic}
      </a>
    </>
  );
  const rows = usePageRange(deadRecords, limits.recordRows, source);
  const { data: loaded, error } = usePoll<Letters>(
    mayRead && deadRecords > 0 ? JSON.stringify([rows.from, topic.settled]) : undefined,
    (signal, known) => loadLetters(topic, rows, signal, known),
  );
  // Drop the cached rows once there are no dead letters. The dead-letter topic may have been deleted. If it is
  // recreated, the offsets in the old rows would refer to different records.
  const letters = useLatest(deadRecords === 0 ? [] : loaded?.newestFirst);
  const failedAtMsOf = useFailureTimes(deadTopic, letters ?? []);
  const timeOf = (letter: Letter): string => {
    const atMs = failedAtMsOf(letter);
    return `Failed ${atMs === undefined ? "…" : formatZonedTime(atMs)}`;
  };
  const [isDeleting, setDeleting] = useState(false);
  const remove = async (signal: AbortSignal): Promise<void> => {
    await log.deleteTopic(deadTopic, { signal });
    toast("The dead letters were deleted.");
  };
  const actions = (
    <>
      {deadTopicPermissions?.administer && (
        <Button kind="quiet" icon="trash" onClick={() => setDeleting(true)}>
          Delete all
        </Button>
      )}
      {mayRedrive && (
        <Button icon="redo" onClick={() => confirm(redriveAll(props))}>
          Redrive all
        </Button>
      )}
    </>
  );
  const note = mayRead
    ? "The group gave up on these records. Fix the cause, then redrive them to process them again."
    : `Reading dead letters requires the “consume” permission on ${deadTopic}.`;
  return (
    <>
      {deadRecords > 0 && (
        <Card title={`Dead-letter queue${suffix}`} note={note} actions={actions}>
          {error && error.code !== "UNKNOWN_LOG" && (
            <div class="card-body">
              <Problem error={error} />
            </div>
          )}
          {mayRead && letters && (
            <>
              <ul>
                {letters.map((letter) => (
                  <RecordRow
                    {...letter}
                    key={letter.offset}
                    time={timeOf(letter)}
                    href={topicHref(deadTopic, { partition: 0, offset: letter.offset })}
                  >
                    {mayRedrive && (
                      <>
                        <Button
                          small
                          icon="redo"
                          label={`Redrive ${letter.title}`}
                          onClick={() => confirm(redrive(props, letter))}
                        >
                          Redrive
                        </Button>
                        <Button
                          small
                          icon="close"
                          label={`Discard ${letter.title}`}
                          onClick={() => confirm(discard(props, letter))}
                        >
                          Discard
                        </Button>
                      </>
                    )}
                  </RecordRow>
                ))}
              </ul>
              {rows.pager || (
                <div class="card-footer">
                  <span class="muted">
                    {plural(deadRecords, "dead letter")}
                    {source}
                  </span>
                </div>
              )}
            </>
          )}
        </Card>
      )}
      {isDeleting && (
        <ConfirmDialog
          title="Delete all dead letters?"
          action="Delete dead letters"
          name={deadTopic}
          onSubmit={remove}
          onClose={() => setDeleting(false)}
        >
          This deletes the dead-letter queue, including redriven records that are not finished yet.
          It cannot be undone. The original records in <strong>{topic.topic}</strong> are not
          changed.
        </ConfirmDialog>
      )}
    </>
  );
}

function redriveAll({ group, topic: { topic, deadRecords } }: ListProps): Control {
  return {
    title: `Redrive ${plural(deadRecords, "dead letter")}?`,
    action: "Redrive",
    text: "Each record will be queued behind existing records with the same key. If it fails again, it will return to the dead-letter queue.",
    run: async (signal) => {
      const { records } = await log.redriveGroup(group, { topic, signal });
      return `Redriving ${plural(records, "dead letter")}.`;
    },
  };
}

function redrive({ group, topic: { topic } }: ListProps, { offset, title }: Letter): Control {
  const ranges = [{ from: offset, to: offset + 1 }];
  return {
    title: "Redrive this dead letter?",
    action: "Redrive",
    raisesLevel: true,
    text: (
      <>
        The group will process <code class="literal">{title}</code> again, after the existing
        records with the same key. If it fails again, it will return to the dead-letter queue.
      </>
    ),
    run: async (signal) => {
      const { redriven } = await log.changeGroup(group, { topic, redrive: ranges, signal });
      return `Redriving ${plural(redriven, "dead letter")}.`;
    },
  };
}

function discard(
  { group, topic: { topic, deadTopic } }: ListProps,
  { offset, title }: Letter,
): Control {
  const ranges = [{ from: offset, to: offset + 1 }];
  return {
    title: "Discard this dead letter?",
    action: "Discard",
    isDangerous: true,
    raisesLevel: true,
    text: (
      <>
        Future redrives will skip <code class="literal">{title}</code>. This cannot be undone. It
        stays readable in <strong>{deadTopic}</strong>, at offset {formatCount(offset)}.
      </>
    ),
    run: async (signal) => {
      const { discarded } = await log.changeGroup(group, { topic, discard: ranges, signal });
      return `Discarded ${plural(discarded, "dead letter")}.`;
    },
  };
}
