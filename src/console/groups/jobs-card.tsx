/** The card that lists a group's jobs. Its topic, state and search text are in the URL. */
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import type { GroupTopic, JobCounts } from "#clients/browser";
import { Card, formatShort, SearchBox, Segmented } from "../kit/index.ts";
import { hrefOf, navigate, type Query, useRoute } from "../state/router.ts";
import { BulkActions, hasBulkActions } from "./bulk-actions.tsx";
import type { Control } from "./group-dialogs.tsx";
import { type ListedState, STATE_NAMES } from "./job.ts";
import { useCounts } from "./job-counts.ts";
import { JobList } from "./job-list.tsx";
import type { Queue } from "./job-sources.ts";
import { isLongRunning, stuckKeysIn } from "./lanes.ts";

const NOTES: Readonly<Record<ListedState, string>> = {
  waiting: "These jobs wait for a worker, or for an earlier job with their key.",
  delayed:
    "These jobs were added with a delay, or postponed by their handlers, and are not due yet.",
  active: "Handlers are running these jobs. If one hangs, skip its job.",
  retrying: "Each of these jobs blocks its key until it succeeds, or you skip or cancel it.",
  dead: "The group gave up on these jobs. Fix the cause, then redrive them.",
  finished:
    "These jobs have succeeded. They are listed newest first, until retention deletes them.",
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

function labelsOf(counts: Partial<JobCounts>): Record<ListedState, string> {
  const labels: Record<ListedState, string> = { ...STATE_NAMES };
  for (const [state, count] of Object.entries(counts) as [keyof JobCounts, number][]) {
    labels[state] += ` ${formatShort(count)}`;
  }
  return labels;
}

export function JobsCard(props: JobsCardProps): VNode | null {
  const { topics } = props;
  const { query } = useRoute();
  // The default is chosen once, so that the list does not switch while the user reads it.
  const [troubled] = useState(() => topics.find(troubleOf));
  const name = query.get("topic") ?? troubled?.topic;
  const topic = topics.find((each) => each.topic === name) ?? topics[0];
  if (topic === undefined) return null;
  const asked = query.get("state") ?? (troubled && troubleOf(troubled)) ?? "";
  const state = Object.hasOwn(STATE_NAMES, asked) ? (asked as ListedState) : "waiting";
  return <TopicJobs {...props} topic={topic} state={state} />;
}

function TopicJobs(props: JobsCardProps & Queue & { readonly state: ListedState }): VNode {
  const { group, topics, topic, state, may, confirm } = props;
  const { path, query } = useRoute();
  const search = query.get("search") ?? "";
  // In a busy group, a hung job would be hard to find among the others.
  const canNarrow = search === "" && state === "active";
  const isNarrowed = canNarrow && query.has("narrow");
  const show = (changes: Query): void =>
    navigate(hrefOf(path, { group, topic: topic.topic, state, search, ...changes }), {
      replace: true,
    });
  const queue = { group, topic, may };
  const counts = useCounts(queue);
  // A list that is no longer polled, or shows a later page, starts again after a bulk action.
  const [bulkChanges, setBulkChanges] = useState(0);
  const confirmBulk = (control: Control): void =>
    confirm({
      ...control,
      run: (signal) => control.run(signal).finally(() => setBulkChanges((count) => count + 1)),
    });
  // Next to search results, "all" would seem to mean the matches.
  const actions = search === "" && hasBulkActions(state) && (
    <BulkActions key={topic.topic} {...{ queue, state, counts }} confirm={confirmBulk} />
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
          options={labelsOf(counts.byState)}
          value={state}
          onChange={(chosen) => show({ state: chosen })}
        />
        <span class="spacer not-on-phone" />
        {canNarrow && (
          <label class="row muted">
            <input
              type="checkbox"
              checked={isNarrowed}
              onChange={() => show({ narrow: isNarrowed ? "" : "true" })}
            />
            Only long-running
          </label>
        )}
        <SearchBox
          label="Search by id, key or content"
          value={search}
          onChange={(text) => show({ search: text })}
        />
      </div>
      <JobList
        key={JSON.stringify([topic.topic, state, search, isNarrowed, bulkChanges])}
        {...{ queue, state, search, isNarrowed, confirm }}
      />
    </Card>
  );
}
