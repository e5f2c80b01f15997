/** The records that wait for another attempt, and hold up the later ones of their keys. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type GroupLane, ProglogError } from "../../browser/index.ts";
import {
  Button,
  Card,
  formatAge,
  formatCount,
  FormDialog,
  plural,
  toast,
  usePages,
} from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { topicHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import { Failure, type FailuresProps, previewOf } from "./failure.tsx";

interface Stuck extends GroupLane {
  /** The topic that has the record, and a name for its place. */
  readonly topic: string;
  readonly id: string;
}

/** By the id of a record; null if it has no key, or cannot be read. */
type Keys = ReadonlyMap<string, string | null>;

/** A lane does not name its key, so its record is read, once. */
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
            send it again later.
          </p>
        </FormDialog>
      )}
    </>
  );
}
