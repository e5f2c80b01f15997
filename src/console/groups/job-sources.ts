/** The requests behind the job list. */
import { useRef } from "preact/hooks";
import { type GroupLane, type GroupTopic, ProglogError } from "#clients/browser";
import { usePoll } from "../state/poll.ts";
import { log } from "../state/server.ts";
import type { TopicPermissions } from "../state/session.ts";
import {
  type Content,
  contentOf,
  type Job,
  jobOfLane,
  jobOfLetter,
  jobOfListing,
  type ListedState,
} from "./job.ts";
import type { ReadPart } from "./job-scan.ts";
import { openRanges } from "./open-letters.ts";

/** A group in one of its topics. */
export interface Queue {
  readonly group: string;
  readonly topic: GroupTopic;
  /** The client's permissions on the topic and on its dead-letter topic. */
  readonly may: ReadonlyMap<string, TopicPermissions>;
}

export function listedJobs(
  { group, topic: { topic } }: Queue,
  state: ListedState,
  search: string,
): ReadPart<Job> {
  return async (after, limit, signal) => {
    const kind =
      state === "waiting" || state === "delayed"
        ? ({ state: "waiting", only: state === "waiting" ? "queued" : state } as const)
        : { state };
    const query = { topic, ...kind, search, after, limit, allLetters: true, signal };
    const { jobs, next } = await log.jobPage(group, query);
    return { rows: jobs.map((job) => jobOfListing(job, state)), next };
  };
}

/** Pages through the lanes in a group's description, which needs neither a recent leader nor the `consume` permission. */
export function laneJobs(lanes: readonly GroupLane[], state: ListedState): ReadPart<Job> {
  return (after, limit) => {
    const jobs = lanes.map(jobOfLane).filter((job) => job.state === state);
    const to = Number(after) + limit;
    return Promise.resolve({
      rows: jobs.slice(Number(after), to),
      next: to < jobs.length ? String(to) : "",
    });
  };
}

/** The letters that were read last, so that polls do not download them again. */
export interface LetterCache {
  last?: { readonly key: string; readonly rows: readonly Job[] };
}

/** Reads the dead-letter topic backwards, because the leader's list begins with the oldest failure. */
export function newestLetters(
  { deadTopic, deadRecords, settled = [] }: GroupTopic,
  cache: LetterCache,
): ReadPart<Job> {
  return async (after, limit, signal) => {
    // The topic does not exist before the first dead letter, or after "Delete all".
    if (deadRecords === 0) {
      delete cache.last;
      return { rows: [], next: "" };
    }
    const topic = log.topic(deadTopic, { partition: 0 });
    const { lowest, next } = await topic.offsets({ signal });
    const stored = { from: lowest, to: after === "" ? next : Math.min(next, Number(after)) };
    const ranges = openRanges(stored, settled, 0, limit);
    const key = JSON.stringify([ranges, deadRecords]);
    if (cache.last?.key !== key) {
      const rows: Job[] = [];
      for (const { from, to } of ranges) {
        for await (const record of topic.records({
          from,
          limit: to - from,
          decode: true,
          signal,
        })) {
          if (record.offset < to) rows.unshift(jobOfLetter(record));
        }
      }
      cache.last = { key, rows };
    }
    const hasMore = openRanges(stored, settled, limit, 1).length > 0;
    return { rows: cache.last.rows, next: hasMore ? String(ranges[0]?.from) : "" };
  };
}

/** A job whose letter was discarded or deleted stays dead, but is no longer listed, and cannot be redriven. */
export function isDiscarded({ topic: { settled = [] } }: Queue, { state, stored }: Job): boolean {
  if (state !== "dead") return false;
  // Without a letter, `stored` is the position of the job's record.
  if (stored?.redriven !== true) return true;
  return settled.some(({ from, to }) => from <= stored.offset && stored.offset < to);
}

/** The topic that stores a job. Undefined if the job is delayed, or the client may not read it. */
export function readableTopicOf({ topic, may }: Queue, { stored }: Job): string | undefined {
  const name = stored?.redriven === true ? topic.deadTopic : topic.topic;
  return stored !== undefined && may.get(name)?.consume === true ? name : undefined;
}

/** Completes the jobs that have `needsRead`. Each record is read once while it is shown. */
export function useContents(queue: Queue, jobs: readonly Job[]): Job[] {
  const contents = useRef(new Map<string, Content | undefined>()).current;
  const wanted = jobs.filter(({ needsRead }) => needsRead);
  const ids = wanted.map(({ id }) => id);
  for (const id of contents.keys()) if (!ids.includes(id)) contents.delete(id);
  usePoll(ids.join() || undefined, async (signal) => {
    for (const job of wanted) {
      if (!contents.has(job.id)) contents.set(job.id, await readContent(queue, job, signal));
    }
  });
  return jobs.map((job) => ({ ...job, ...contents.get(job.id) }));
}

async function readContent(
  queue: Queue,
  job: Job,
  signal: AbortSignal,
): Promise<Content | undefined> {
  const topic = readableTopicOf(queue, job);
  if (topic === undefined || job.stored === undefined) return undefined;
  const { partition, offset } = job.stored;
  try {
    const record = await log.topic(topic, { partition }).read(offset, { decode: true, signal });
    return record.offset === offset ? contentOf(record) : undefined;
  } catch (error) {
    if (signal.aborted || (error instanceof ProglogError && error.retryable)) throw error;
    return undefined;
  }
}
