/** The card that lists a group's jobs. Its topic, state and search text are in the URL. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { stuckKeysOf } from "#base";
import type { GroupTopic } from "#clients/browser";
import {
  Button,
  Card,
  ConfirmDialog,
  formatShort,
  SearchBox,
  Segmented,
  toast,
} from "../kit/index.ts";
import { hrefOf, navigate, type Query, useRoute } from "../state/router.ts";
import { log } from "../state/server.ts";
import type { Control } from "./group-dialogs.tsx";
import { type ListedState, STATE_NAMES } from "./job.ts";
import { mayRedrive, redriveAll, retryAll } from "./job-actions.tsx";
import { JobList } from "./job-list.tsx";
import type { Queue } from "./job-sources.ts";
import { isLongRunning, stuckKeysIn } from "./lanes.ts";

const NOTES: Readonly<Record<ListedState, string>> = {
  waiting:
    "These jobs wait for a worker, for an earlier job with their key, or until they are due.",
  active: "Handlers are running these jobs. If one hangs, skip its job.",
  retrying: "Each of these jobs blocks its key until it succeeds, or you skip or cancel it.",
  dead: "The group gave up on these jobs. Fix the cause, then redrive them.",
};

/** In a busy group, these jobs would be hard to find among the others. */
const NARROWINGS: Readonly<Partial<Record<ListedState, string>>> = {
  waiting: "Only postponed",
  active: "Only long-running",
};

interface JobsCardProps extends Omit<Queue, "topic"> {
  readonly topics: readonly GroupTopic[];
  /** Opens the dialog that confirms a change. */
  readonly confirm: (control: Control) => void;
}

/** The state whose jobs need attention, if any. */
function troubleOf(topic: GroupTopic): ListedState | undefined {
  if (stuckKeysIn(topic) > 0) return "retrying";
  if (topic.deadRecords > 0) return "dead";
  return topic.lanes.some(isLongRunning) ? "active" : undefined;
}

/** Waiting jobs have no count, because the group's figures omit the delayed ones. */
function labelsOf(topic: GroupTopic): Record<ListedState, string> {
  const label = (state: ListedState, count: number): string =>
    `${STATE_NAMES[state]} ${formatShort(count)}`;
  return {
    waiting: STATE_NAMES.waiting,
    active: label("active", topic.leasedRecords),
    retrying: label("retrying", stuckKeysOf(topic)),
    dead: label("dead", topic.deadRecords),
  };
}

export function JobsCard({ group, topics, may, confirm }: JobsCardProps): VNode | null {
  const { path, query } = useRoute();
  // The default is chosen once, so that the list does not switch while the user reads it.
  const [troubled] = useState(() => topics.find(troubleOf));
  const name = query.get("topic") ?? troubled?.topic;
  const topic = topics.find((each) => each.topic === name) ?? topics[0];
  if (topic === undefined) return null;
  const asked = query.get("state") ?? (troubled && troubleOf(troubled)) ?? "";
  const state = Object.hasOwn(STATE_NAMES, asked) ? (asked as ListedState) : "waiting";
  const search = query.get("search") ?? "";
  const narrowing = search === "" ? NARROWINGS[state] : undefined;
  const isNarrowed = narrowing !== undefined && query.has("narrow");
  const show = (changes: Query): void =>
    navigate(hrefOf(path, { group, topic: topic.topic, state, search, ...changes }), {
      replace: true,
    });
  const queue = { group, topic, may };
  // Next to search results, "all" would seem to mean the matches.
  const actions = search === "" && (
    <BulkActions key={topic.topic} queue={queue} state={state} confirm={confirm} />
  );
  return (
    <Card title="Jobs" note={NOTES[state]} actions={actions}>
      <div class="toolbar job-toolbar">
        {topics.length > 1 && (
          <select
            aria-label="Topic"
            value={topic.topic}
            onChange={(event) => show({ topic: event.currentTarget.value })}
          >
            {topics.map((each) => (
              <option key={each.topic} value={each.topic}>
                {each.topic}
                {troubleOf(each) && " (needs attention)"}
              </option>
            ))}
          </select>
        )}
        <Segmented
          label="Job state"
          options={labelsOf(topic)}
          value={state}
          onChange={(chosen) => show({ state: chosen })}
        />
        <span class="spacer not-on-phone" />
        {narrowing && (
          <label class="row muted">
            <input
              type="checkbox"
              checked={isNarrowed}
              onChange={() => show({ narrow: isNarrowed ? "" : "true" })}
            />
            {narrowing}
          </label>
        )}
        <SearchBox
          label="Search by id, key or content"
          value={search}
          onChange={(text) => show({ search: text })}
        />
      </div>
      <JobList
        key={JSON.stringify([topic.topic, state, search, isNarrowed])}
        {...{ queue, state, search, isNarrowed, confirm }}
      />
    </Card>
  );
}

function BulkActions(
  props: Pick<JobsCardProps, "confirm"> & { readonly queue: Queue; readonly state: ListedState },
): VNode {
  const { queue, state, confirm } = props;
  const { topic, deadTopic, deadRecords } = queue.topic;
  const [isDeleting, setDeleting] = useState(false);
  const hasDead = state === "dead" && deadRecords > 0;
  const hasRetrying = state === "retrying" && stuckKeysIn(queue.topic) > 0;
  const remove = async (signal: AbortSignal): Promise<void> => {
    await log.deleteTopic(deadTopic, { signal });
    toast("The dead letters were deleted.");
  };
  return (
    <>
      {hasRetrying && queue.may.get(topic)?.changeGroups && (
        <Button icon="redo" onClick={() => confirm(retryAll(queue))}>
          Retry all
        </Button>
      )}
      {hasDead && queue.may.get(deadTopic)?.administer && (
        <Button kind="quiet" icon="trash" onClick={() => setDeleting(true)}>
          Delete all
        </Button>
      )}
      {hasDead && mayRedrive(queue) && (
        <Button icon="redo" onClick={() => confirm(redriveAll(queue))}>
          Redrive all
        </Button>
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
          It cannot be undone. The original records in <strong>{topic}</strong> are not changed.
        </ConfirmDialog>
      )}
    </>
  );
}
