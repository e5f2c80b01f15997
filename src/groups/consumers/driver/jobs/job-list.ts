/**
 * Lists a group's unfinished or dead jobs. A list has *sections*: each partition, then the dead letters, then the delayed
 * jobs. The lanes show which offsets can be in that state, and `JobView` decides about each record there, so a list
 * agrees with the lookups of single jobs. It is not a snapshot: a job that moves to another section between two pages
 * can be listed twice or not at all.
 */
import { hasPriorities, PRIORITIES, PRIORITY_PARTITIONS, recordBytes } from "#base";
import type { GroupRange, JobPage } from "#base";
import { OffsetSet, settledOf, unionOf, wantedBelow, without } from "#groups/consumers/core";
import type { Group, Lane, Ranges } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { ConsumerKey, PartitionReader } from "#server/service";
import { jobOfLetter, originOfLetter } from "../dead-letter.ts";
import { chunkBytesMax, chunkBytesMin, headReadBytes } from "../limits.ts";
import { lettersOf } from "../dead-topics.ts";
import type { JobHost } from "./job-host.ts";
import { contentOf, findingOfHead, JobView } from "./job-lookup.ts";
import type { Finding, JobCaller } from "./job-lookup.ts";
import { jobIdIn, reportOf } from "./job-reference.ts";
import type { LetterIndexes } from "./letter-index.ts";
import * as limits from "./limits.ts";
import { candidatesIn, invalidToken, PageBuilder } from "./page-builder.ts";
import type { Candidate, JobQuery } from "./page-builder.ts";
import { readChunk } from "./read-chunk.ts";

export type { JobQuery };

/** A page token is `<section>.<position>`. These sections are beyond all partitions. */
const LETTERS = 1_000_000;
const DELAYED = LETTERS + 1;

/** Builds one page. */
export class JobList {
  readonly #host: JobHost;
  readonly #indexes: LetterIndexes;
  readonly #key: ConsumerKey;
  readonly #query: JobQuery;
  readonly #caller: JobCaller;
  readonly #page: PageBuilder;

  constructor(
    host: JobHost,
    indexes: LetterIndexes,
    key: ConsumerKey,
    query: JobQuery,
    caller: JobCaller,
  ) {
    this.#host = host;
    this.#indexes = indexes;
    this.#key = key;
    this.#query = query;
    this.#caller = caller;
    this.#page = new PageBuilder(host, key.topic, query);
  }

  async page(): Promise<JobPage> {
    const { after, state, only } = this.#query;
    const [, section, position = ""] = /^(\d{1,7})\.(.*)$/.exec(after || "0.0") ?? [];
    const first = Number(section);
    if (first !== DELAYED && !(first < DELAYED && /^\d{1,15}$/.test(position))) {
      throw invalidToken();
    }
    const { jobs } = this.#page;
    for (const { at, log, offsets } of await this.#host.whenCommitted(() =>
      this.#sections(first),
    )) {
      const next = await this.#scan(at, log, offsets, at === first ? Number(position) : 0);
      if (next !== undefined) return { jobs, next: `${at}.${next}` };
    }
    if (state !== "waiting" || only === "queued") return { jobs, next: "" };
    return { jobs, next: await this.#addDelayed(first === DELAYED ? position : "") };
  }

  get #group(): Group | undefined {
    return this.#host.groups.find(this.#key.group, this.#key.topic);
  }

  /** The sections from `first` on, each with the offsets that may be in the wanted state. */
  #sections(first: number): { at: number; log: PartitionReader; offsets: OffsetSet }[] {
    const { deps, deadTopics } = this.#host.groups;
    const { topic } = this.#key;
    const group = this.#group;
    const logs = new Map<number, PartitionReader>();
    const stored = deps.topics.named(topic);
    const byUrgency =
      stored && hasPriorities(stored) ? PRIORITIES.map((each) => PRIORITY_PARTITIONS[each]) : [];
    for (let at = 0; at < (stored?.partitionCount ?? 1); at++) {
      logs.set(at, findPartition(deps.topics, { topic, partition: byUrgency[at] ?? at }));
    }
    const letters = group && !deadTopics.rejection(group) && lettersOf(deps.topics, group);
    if (letters) logs.set(LETTERS, letters);
    return [...logs]
      .filter(([at]) => at >= first)
      .map(([at, log]) => ({ at, log, offsets: new OffsetSet(this.#offsetsIn(at, log)) }));
  }

  #offsetsIn(section: number, log: PartitionReader): Ranges {
    const { state, only } = this.#query;
    const listsQueued = state === "waiting" && only !== "delayed";
    const group = this.#group;
    const all = [{ from: 0, to: log.stableOffset }];
    const source = section === LETTERS ? group?.dead : group?.partitions[log.partition];
    if (source === undefined) return listsQueued ? all : [];
    const isUnread = section === LETTERS && source.redriveTopicId !== log.topicId;
    if (state === "dead" && section === LETTERS) {
      return isUnread ? all : without(all, settledOf(source.group));
    }
    if (state === "dead" || isUnread) return [];
    const spans = Array.from(source.lanes.values(), (lane) => spanOf(lane, this.#query));
    const end = section === LETTERS ? source.redriveTo : log.stableOffset;
    return unionOf(...spans, ...(listsQueued ? wantedBelow(source, end) : []));
  }

  /** Adds the section's jobs from `start` on. Returns the offset for the next page, or undefined at the section's end. */
  async #scan(
    section: number,
    log: PartitionReader,
    offsets: OffsetSet,
    start: number,
  ): Promise<number | undefined> {
    const { cache } = this.#host.groups;
    const { signal } = this.#caller;
    let next = start;
    for (const { from, to } of offsets.within(start, log.stableOffset)) {
      while ((next = Math.max(next, from, log.lowestOffset)) < to) {
        if (this.#page.isFull) return next;
        signal?.throwIfAborted();
        const readBytes = to - next > 1 ? chunkBytesMax : headReadBytes;
        const chunk = await readChunk(cache, log, next, { readBytes, sender: this.#caller });
        if (chunk === undefined) continue;
        this.#page.readBytes += chunk.memoryBytes;
        const candidates = candidatesIn(chunk, next, (offset) => offsets.has(offset));
        const stop = await this.#host.whenCommitted(() => this.#take(section, log, candidates));
        if (stop !== undefined) return stop;
        next = chunk.to;
      }
    }
    return undefined;
  }

  /** Adds the candidates that are in the wanted state. Returns the offset of the first that does not fit, if any. */
  #take(
    section: number,
    log: PartitionReader,
    candidates: Iterable<Candidate>,
  ): number | undefined {
    const view = new JobView(this.#host.groups, this.#indexes, this.#key, this.#caller);
    const group = this.#group;
    const isLetter = section === LETTERS;
    const mayRead = !isLetter || this.#caller.mayReadLetters();
    for (const { record, keyHash, isWhole } of candidates) {
      const { offset, headers } = record;
      if (log.isErased(offset)) continue;
      const tracked = { log, offset, content: contentOf(record, keyHash) };
      const finding = isLetter ? view.lookAtLetter(tracked) : view.lookIfOpen(tracked);
      if (finding === undefined || !isWanted(this.#query, finding)) continue;
      const position = isLetter
        ? group && jobOfLetter(group, headers)
        : { partition: log.partition, offset };
      if (position === undefined && this.#query.allLetters !== true) continue;
      const shown = mayRead ? record : { value: null };
      const letter = isLetter && this.#query.allLetters === true && { letter: { offset, keyHash } };
      const status = reportOf({ ...finding, ...letter }, position, jobIdIn(headers));
      if (!this.#page.matches(status, shown)) continue;
      if (this.#page.room === 0) return offset;
      this.#page.add(
        status,
        shown,
        isWhole && mayRead && !(isLetter && originOfLetter(headers).isOmitted),
      );
    }
    return undefined;
  }

  /** Returns the token of the next page. */
  async #addDelayed(after: string): Promise<string> {
    const { references, topics } = this.#host.delays;
    const { topic } = this.#key;
    if (topics.find(topic) === undefined) return "";
    let next = after;
    while (!this.#page.isFull) {
      const query = {
        after: next,
        limit: this.#page.room,
        bytesMax: limits.pageBytesMax - this.#page.bytes,
      };
      const page = await references.list(topic, query, this.#caller.signal);
      this.#page.readBytes += chunkBytesMin;
      for (const { atMs, receipt, jobId, partition = 0, record } of page.jobs) {
        const status = reportOf(
          { state: "waiting", nextAttemptAtMs: atMs },
          undefined,
          jobId,
          receipt,
        );
        this.#page.readBytes += limits.listedJobBytes + recordBytes(record);
        if (this.#page.matches(status, record)) {
          this.#page.add({ ...status, partition }, record, true);
        }
      }
      next = page.next;
      if (next === "") return "";
      // A short page has skipped schedules, whose size is not known here, or has reached its size.
      if (page.jobs.length < query.limit) break;
    }
    return `${DELAYED}.${next}`;
  }
}

function isWanted(
  { state, only }: JobQuery,
  found: Pick<Finding, "state" | "nextAttemptAtMs">,
): boolean {
  const isDelayed = (found.nextAttemptAtMs ?? 0) > 0;
  return found.state === state && (only === undefined || isDelayed === (only === "delayed"));
}

/** A range, possibly empty, that includes all of the lane's records in a state. */
function spanOf(lane: Lane, query: JobQuery): GroupRange {
  const { from, later, source, known, count } = lane;
  const hasState = isWanted(query, findingOfHead(lane, false));
  if (query.only === "delayed") return { from, to: hasState ? from + 1 : from };
  if (query.state !== "waiting") {
    return { from, to: hasState ? Math.max(from + 1, lane.leasedTo) : from };
  }
  const isKnown = source.group.order !== "partition" && known >= count;
  return {
    from: hasState ? from : (later?.peek() ?? from + 1),
    to: isKnown ? (later?.peekLast() ?? from) + 1 : source.cursor,
  };
}
