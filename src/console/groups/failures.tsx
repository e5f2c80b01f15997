/** The records of a group that have failed: stuck ones, and dead letters. */
import type { ComponentChildren, VNode } from "preact";
import { useState } from "preact/hooks";
import { printable, printableLines } from "#base";
import { type GroupLane, type GroupTopic, ProglogError, textOf } from "#clients/browser";
import {
  Button,
  Card,
  ConfirmDialog,
  formatAge,
  formatCount,
  FormDialog,
  plural,
  Problem,
  toast,
  usePages,
} from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { topicHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import type { TopicPermissions } from "../state/session.ts";

interface FailuresProps {
  readonly group: string;
  readonly topic: GroupTopic;
  /** For the topic, and for that of its dead letters. */
  readonly may: ReadonlyMap<string, TopicPermissions>;
  /** Follows the title, if the group has several topics. */
  readonly suffix: string;
}

/** The beginning of a key or value as one line. */
function previewOf(bytes: Uint8Array | null): string | null {
  if (bytes === null) return null;
  const text = printable(textOf(bytes.subarray(0, limits.previewBytes)));
  return bytes.length > limits.previewBytes ? `${text}…` : text;
}

interface FailureProps {
  /** The key of the record, or else its place. */
  readonly title: string;
  /** Undefined if the client may not read the record. */
  readonly href: string | undefined;
  readonly facts: string;
  readonly error: string;
  readonly value?: string | null;
  readonly children?: ComponentChildren;
}

function Failure({ title, href, facts, error, value, children }: FailureProps): VNode {
  return (
    <li class="failure">
      <div class="failure-record">
        {href === undefined ? (
          <span class="name truncated">{title}</span>
        ) : (
          <a class="name truncated" href={href} title="Show the record">
            {title}
          </a>
        )}
        <p class="faint">{facts}</p>
      </div>
      <div class="failure-cause mono">
        <p class="failure-error">{printableLines(error) || "No error was reported."}</p>
        {value && <p class="faint truncated">{value}</p>}
      </div>
      {children}
    </li>
  );
}

interface Stuck extends GroupLane {
  /** The topic that has the record, and a name for its place. */
  readonly topic: string;
  readonly id: string;
}

/** By the id of a record; null if it has no key, or cannot be read. */
type Keys = ReadonlyMap<string, string | null>;

/** The server names only the record of a stuck key, so that record is read, once. */
async function loadKeys(
  rows: readonly Stuck[],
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

function factsOf({ failures, expiries, ageMs, worker, waitMs }: Stuck): string {
  const next = worker !== null ? "running" : waitMs > 0 ? `next in ${formatAge(waitMs)}` : "due";
  return `${plural(failures + expiries, "attempt")} in ${formatAge(ageMs)} · ${next}`;
}

function placeOf({ redriven, partition, offset }: Stuck): string {
  return redriven
    ? `Dead letter ${formatCount(offset)}`
    : `Partition ${partition}, offset ${formatCount(offset)}`;
}

/** The records that wait for another attempt, and hold up the later ones of their keys. */
export function StuckKeys({ group, topic, may, suffix }: FailuresProps): VNode {
  const stuck = topic.lanes
    .filter(({ worker, failures, expiries }) => worker === null || failures + expiries > 0)
    .map((lane): Stuck => {
      const name = lane.redriven ? topic.deadTopic : topic.topic;
      return { ...lane, topic: name, id: `${name} ${lane.partition} ${lane.offset}` };
    });
  const { shown, pager } = usePages(stuck, limits.recordRows);
  const readable = shown.filter((each) => may.get(each.topic)?.consume);
  const keys = usePoll<Keys>(readable.length > 0 ? "keys" : undefined, (signal, known) =>
    loadKeys(readable, signal, known),
  ).data;
  const [skipped, setSkipped] = useState<Stuck>();
  const skippedKey = skipped && keys?.get(skipped.id);
  const titleOf = (row: Stuck): string => keys?.get(row.id) || placeOf(row);
  const skip = async (
    { partition, offset, redriven }: Stuck,
    signal: AbortSignal,
  ): Promise<void> => {
    await log.skipRecord(group, { topic: topic.topic, partition, offset, redriven, signal });
    toast("The record is a dead letter now.");
  };
  return (
    <>
      {stuck.length > 0 && (
        <Card
          title={`Stuck keys${suffix}`}
          note="Later records of these keys wait until the first one succeeds, or is skipped."
        >
          <ul class="failures">
            {shown.map((row) => (
              <Failure
                key={row.id}
                title={titleOf(row)}
                href={
                  readable.includes(row)
                    ? topicHref(row.topic, { partition: row.partition, offset: row.offset })
                    : undefined
                }
                facts={factsOf(row)}
                error={row.error}
              >
                {may.get(topic.topic)?.changeGroups && (
                  <Button
                    small
                    icon="skip"
                    label={`Skip ${titleOf(row)}`}
                    onClick={() => setSkipped(row)}
                  >
                    Skip
                  </Button>
                )}
              </Failure>
            ))}
          </ul>
          {pager}
        </Card>
      )}
      {skipped && (
        <FormDialog
          title="Skip this record?"
          action="Skip record"
          onSubmit={(signal) => skip(skipped, signal)}
          onClose={() => setSkipped(undefined)}
        >
          <p>
            <strong>{placeOf(skipped)}</strong> becomes a dead letter, and the later records of{" "}
            {skippedKey ? <code class="literal">{skippedKey}</code> : "its key"} continue. You can
            redrive it later.
          </p>
        </FormDialog>
      )}
    </>
  );
}

interface Letter {
  readonly offset: number;
  readonly key: string | null;
  readonly value: string | null;
  readonly error: string;
  readonly facts: string;
}

interface Letters {
  /** The range that was read, as a text to compare. */
  readonly range: string;
  /** The older ones may have been redriven already. */
  readonly newestFirst: readonly Letter[];
}

async function loadLetters(
  name: string,
  signal: AbortSignal,
  known: Letters | undefined,
): Promise<Letters> {
  const topic = log.topic(name, { partition: 0 });
  const { lowest, next } = await topic.offsets({ signal });
  const from = Math.max(lowest, next - limits.recordRows);
  const range = `${from} ${next}`;
  if (known?.range === range) return known;
  const newestFirst: Letter[] = [];
  const records = topic.records({ from, limit: next - from, signal });
  for await (const { offset, key, value, headers } of records) {
    const header = (of: string): Uint8Array | null =>
      headers.find((each) => each.key === `proglog-${of}`)?.value ?? null;
    const number = (of: string): number => Number(previewOf(header(of)) ?? Number.NaN);
    const attempts = number("attempts");
    const partition = number("partition");
    const origin = number("offset");
    // Clients can append to the topic too, so a letter may lack these headers.
    const facts = Number.isNaN(attempts + partition + origin)
      ? "Of unknown origin"
      : `${plural(attempts, "attempt")} · partition ${partition}, offset ${formatCount(origin)}`;
    const error = textOf(header("error")?.subarray(0, limits.errorBytes) ?? null);
    newestFirst.unshift({ offset, key: previewOf(key), value: previewOf(value), error, facts });
  }
  return { range, newestFirst };
}

/** The records that a group has given up. */
export function DeadLetters({ group, topic, may, suffix }: FailuresProps): VNode {
  const { deadTopic, deadRecords } = topic;
  const ofLetters = may.get(deadTopic);
  const mayRead = ofLetters?.consume === true;
  const mayRedrive =
    may.get(topic.topic)?.changeGroups === true && ofLetters?.changeGroups === true;
  const { data, error } = usePoll<Letters>(
    mayRead && deadRecords > 0 ? deadTopic : undefined,
    (signal, known) => loadLetters(deadTopic, signal, known),
  );
  const [dialog, open] = useState<"redrive" | "delete">();
  const close = (): void => open(undefined);
  const redrive = async (signal: AbortSignal): Promise<void> => {
    const { records } = await log.redriveGroup(group, { topic: topic.topic, signal });
    toast(`Redriving ${plural(records, "dead letter")}.`);
  };
  const remove = async (signal: AbortSignal): Promise<void> => {
    await log.deleteTopic(deadTopic, { signal });
    toast("The dead letters were deleted.");
  };
  const actions = (
    <>
      {ofLetters?.administer && (
        <Button kind="quiet" icon="trash" onClick={() => open("delete")}>
          Delete all
        </Button>
      )}
      {mayRedrive && (
        <Button icon="redo" onClick={() => open("redrive")}>
          Redrive all
        </Button>
      )}
    </>
  );
  const note = mayRead
    ? "The group has continued without these records. Correct the cause, and redrive them: the group then handles them again."
    : `Reading them needs the permission “consume” for ${deadTopic}.`;
  return (
    <>
      {deadRecords > 0 && (
        <Card title={`Dead letters${suffix}`} note={note} actions={actions}>
          {error && error.code !== "UNKNOWN_LOG" && (
            <div class="card-body">
              <Problem error={error} />
            </div>
          )}
          {data && (
            <>
              <ul class="failures">
                {data.newestFirst.slice(0, deadRecords).map(({ offset, key, ...rest }) => (
                  <Failure
                    {...rest}
                    key={offset}
                    title={key || `Dead letter ${formatCount(offset)}`}
                    href={topicHref(deadTopic, { partition: 0, offset })}
                  />
                ))}
              </ul>
              <div class="card-footer">
                <span class="muted">
                  {deadRecords > limits.recordRows && `The newest ${limits.recordRows} of `}
                  {plural(deadRecords, "dead letter")}
                </span>
                <a class="link truncated" href={topicHref(deadTopic)}>
                  Open {deadTopic}
                </a>
              </div>
            </>
          )}
        </Card>
      )}
      {dialog === "redrive" && (
        <FormDialog
          title={`Redrive ${plural(deadRecords, "dead letter")}?`}
          action="Redrive"
          onSubmit={redrive}
          onClose={close}
        >
          <p>
            The group handles them again, in no fixed order with the newer records of their keys.
            One that fails again becomes a new dead letter.
          </p>
        </FormDialog>
      )}
      {dialog === "delete" && (
        <ConfirmDialog
          title="Delete all dead letters?"
          action="Delete dead letters"
          name={deadTopic}
          onSubmit={remove}
          onClose={close}
        >
          The group will not handle them, nor those that were redriven and are not finished. Their
          topic is deleted, which cannot be undone. The original records in{" "}
          <strong>{topic.topic}</strong> are not changed.
        </ConfirmDialog>
      )}
    </>
  );
}
