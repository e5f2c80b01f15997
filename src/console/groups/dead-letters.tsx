/** The records that a group has given up. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { textOf } from "../../browser/index.ts";
import {
  Button,
  Card,
  ConfirmDialog,
  formatCount,
  FormDialog,
  plural,
  Problem,
  toast,
} from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { topicHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import { Failure, type FailuresProps, previewOf } from "./failure.tsx";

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
  /** The older ones may have been sent again already. */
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
  for await (const { offset, key, value, headers } of topic.records({
    from,
    limit: next - from,
    signal,
  })) {
    const header = (of: string): Uint8Array | null =>
      headers.find((each) => each.key === `proglog-${of}`)?.value ?? null;
    const number = (of: string): number => Number(previewOf(header(of)) ?? Number.NaN);
    const [attempts, partition, origin] = [
      number("attempts"),
      number("partition"),
      number("offset"),
    ];
    // Clients can append to the topic too, so a letter may lack these headers.
    const facts = Number.isNaN(attempts + partition + origin)
      ? "Of unknown origin"
      : `${plural(attempts, "attempt")} · partition ${partition}, offset ${formatCount(origin)}`;
    const error = textOf(header("error")?.subarray(0, limits.errorBytes) ?? null);
    newestFirst.unshift({ offset, key: previewOf(key), value: previewOf(value), error, facts });
  }
  return { range, newestFirst };
}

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
    toast(`The group gets ${plural(records, "dead letter")} again.`);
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
          Send all again
        </Button>
      )}
    </>
  );
  const note = mayRead
    ? "The group has continued without these records. Correct the cause, and send them again."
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
          title={`Send ${plural(deadRecords, "dead letter")} again?`}
          action="Send again"
          onSubmit={redrive}
          onClose={close}
        >
          <p>
            The group handles them after the newer records of their keys. One that fails again
            becomes a new dead letter.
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
          The group will not handle them, nor those that were sent again and are not finished. Their
          topic is deleted, which cannot be undone. The original records in{" "}
          <strong>{topic.topic}</strong> are not changed.
        </ConfirmDialog>
      )}
    </>
  );
}
