import type { VNode } from "preact";
import { hasPriorities, printable, printableLines, priorityOfPartition, runningMsOf } from "#base";
import type { GroupLane } from "#clients/browser";
import { Badge, Button, formatAge, formatZonedTime, plural, type Tone } from "../kit/index.ts";
import * as limits from "../limits.ts";
import { usePoll } from "../state/poll.ts";
import { topicHref } from "../state/router.ts";
import { log } from "../state/server.ts";
import { useFailureTimes } from "./failure-times.ts";
import { type Job, positionOf, STATE_NAMES, titleOf } from "./job.ts";
import { actionsOf, type JobAction, laneOf } from "./job-actions.tsx";
import { isDiscarded, type Queue, readableTopicOf, useContents } from "./job-sources.ts";

const NAMES = { ...STATE_NAMES, cancelled: "Cancelled", unknown: "Outcome unknown" };
const TONES: Readonly<Partial<Record<Job["state"], Tone>>> = {
  active: "accent",
  retrying: "warning",
  dead: "danger",
  finished: "good",
};

interface JobRowsProps {
  readonly queue: Queue;
  readonly jobs: readonly Job[];
  /** Whether the first job has the id that was searched for. Its state is then shown, as it may not be the tab's. */
  readonly startsWithMatch: boolean;
  readonly onAction: (action: JobAction, job: Job) => void;
}

async function loadHasPriorities(name: string, signal: AbortSignal): Promise<boolean> {
  const { settings, partitions } = await log.describeTopic(name, { signal });
  return hasPriorities({ settings, partitionCount: partitions.length });
}

function letterOf({ stored, timestampMs }: Job): { offset: number; timestampMs: number } {
  return { offset: stored?.offset ?? 0, timestampMs };
}

function timingOf(job: Job, lane: GroupLane | undefined, failedAtMs: number | undefined): string {
  const { state, stored, nextAttemptAtMs } = job;
  if (state === "finished" || state === "cancelled" || state === "unknown") return "";
  if (state === "dead") {
    return `Failed ${failedAtMs === undefined ? "…" : formatZonedTime(failedAtMs)}`;
  }
  if (state === "active") {
    return lane?.worker ? `Running for ${formatAge(runningMsOf(lane))}` : "Running";
  }
  // Prefer the leader's figure, because the browser's clock may be wrong.
  const waitMs = lane?.waitMs ?? (nextAttemptAtMs ?? 0) - Date.now();
  const due = waitMs > 0 ? `due in ${formatAge(waitMs)}` : "due";
  if (state === "retrying") return `Failing${lane ? ` for ${formatAge(lane.ageMs)}` : ""} · ${due}`;
  if (nextAttemptAtMs === undefined) return stored?.redriven === true ? "Redriven" : "";
  return `${stored === undefined ? "Delayed" : "Postponed"} · ${due}`;
}

export function JobRows(props: JobRowsProps): VNode {
  const { queue, jobs, startsWithMatch, onAction } = props;
  const { topic, deadTopic } = queue.topic;
  const showsPriority = usePoll(
    topic,
    (signal) => loadHasPriorities(topic, signal),
    limits.prioritiesPollMs,
  ).data;
  const failedAtMsOf = useFailureTimes(
    deadTopic,
    jobs
      .filter((job) => job.state === "dead" && job.stored?.redriven && readableTopicOf(queue, job))
      .map(letterOf),
  );
  const row = (job: Job, at: number): VNode => {
    const isMatch = startsWithMatch && at === 0;
    const { state, stored, partition, jobId, key, value, attempts, error, progress } = job;
    const title = titleOf(job);
    const source = readableTopicOf(queue, job);
    const lane = laneOf(queue, job);
    const priority = showsPriority && partition !== undefined && priorityOfPartition(partition);
    const facts = [
      attempts > 0 && plural(attempts, "attempt"),
      stored && (jobId || key) && positionOf(job),
    ];
    return (
      <li class={isMatch ? "job job-match" : "job"} key={job.id}>
        <div class="job-name">
          <div class="row">
            {source === undefined ? (
              <span class="name truncated" title={title}>
                {title}
              </span>
            ) : (
              <a
                class="name truncated"
                title={title}
                href={topicHref(source, { partition: stored?.partition, offset: stored?.offset })}
              >
                {title}
              </a>
            )}
            {isMatch && (
              <Badge tone={TONES[state]}>
                {isDiscarded(queue, job) ? "Discarded" : NAMES[state]}
              </Badge>
            )}
            {priority && priority !== "normal" && (
              <Badge tone={priority === "high" ? "accent" : undefined}>{priority} priority</Badge>
            )}
          </div>
          {(state !== "dead" || (source !== undefined && stored?.redriven)) && (
            <p class="muted">{timingOf(job, lane, failedAtMsOf(letterOf(job)))}</p>
          )}
          <p class="faint">{facts.filter(Boolean).join(" · ")}</p>
        </div>
        <div class="job-details mono">
          {(error !== "" || state === "dead" || state === "retrying") && (
            <p class="job-error">{printableLines(error) || "No error is available."}</p>
          )}
          {progress && <p>Progress {printable(progress)}</p>}
          {jobId && key && <p class="faint truncated">Key {key}</p>}
          {value && <p class="faint truncated">{value}</p>}
          {state === "active" && lane?.worker && (
            <p class="faint truncated">Worker {printable(lane.worker)}</p>
          )}
        </div>
        <div class="actions">
          {actionsOf(queue, job).map((action) => (
            <Button
              key={action.button}
              small
              icon={action.icon}
              label={`${action.button} ${title}`}
              onClick={() => onAction(action, job)}
            >
              {action.button}
            </Button>
          ))}
        </div>
      </li>
    );
  };
  return <ul>{useContents(queue, jobs).map(row)}</ul>;
}
