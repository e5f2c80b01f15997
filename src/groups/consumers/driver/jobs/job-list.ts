/**
 * Lists a group's unfinished or dead jobs. A list has *sections*: each partition, then the dead letters, then the delayed
 * jobs. The rows and lanes show which offsets can be in that state, and `JobView` decides about each record there, so a
 * list agrees with the lookups of single jobs. It is not a snapshot: a job that moves to another section between two
 * pages can be listed twice or not at all. It ends where the sections ended when it began.
 */
import { hasPriorities, PRIORITIES, PRIORITY_PARTITIONS, recordBytes } from "#base";
import type { GroupRange, JobPage } from "#base";
import {
  field,
  headStateOf,
  heldStateOf,
  isForgotten,
  OffsetSet,
  positionOf,
  rangeOf,
  without,
} from "#groups/consumers/core";
import type { Group, Lane, Source } from "#groups/consumers/core";
import { findPartition } from "#server/service";
import type { ConsumerKey, PartitionReader } from "#server/service";
import { originOfLetter } from "../dead-letters/dead-letter.ts";
import { lettersOf } from "../dead-letters/dead-topics.ts";
import { chunkBytesMax, chunkBytesMin, headReadBytes } from "../limits.ts";
import type { JobHost } from "./job-host.ts";
import { type Finding, type JobCaller, JobView, shownFailure, withError } from "./job-lookup.ts";
import { hashOfTenant, jobIdIn } from "../adding/job-headers.ts";
import { reportOf } from "./job-reference.ts";
import * as limits from "./limits.ts";
import {
  type Candidate,
  candidatesIn,
  invalidToken,
  type JobQuery,
  PageBuilder,
} from "./page-builder.ts";
import { readChunk } from "../read-chunk.ts";

export type { JobQuery };

/** A page token is `<section>.<position>`, and then `~<end>` for that section and some of the next. */
const TOKEN = /^(\d{1,7})\.([\d-]{0,33})((?:~\d{1,15}){0,16})$/;
const TOKEN_ENDS_MAX = 16;
/** These sections are beyond all partitions. */
const LETTERS = 1_000_000;
const DELAYED = LETTERS + 1;
/** The rows and spans that are looked at in one step, and the steps of one page. */
const WINDOW_ITEMS = 2_048;
const PAGE_WINDOWS_MAX = 16;

interface Section {
  readonly at: number;
  /** Undefined if the section has no log yet. */
  readonly log: PartitionReader | undefined;
  readonly end: number;
}

interface Listed extends Candidate {
  readonly finding: Finding;
  readonly position: { readonly partition: number; readonly offset: number } | undefined;
}

/** Builds one page. */
export class JobList {
  readonly #host: JobHost;
  readonly #key: ConsumerKey;
  readonly #query: JobQuery;
  readonly #caller: JobCaller;
  readonly #page: PageBuilder;
  #windows = 0;

  constructor(host: JobHost, key: ConsumerKey, query: JobQuery, caller: JobCaller) {
    this.#host = host;
    this.#key = key;
    this.#query = query;
    this.#caller = caller;
    this.#page = new PageBuilder(host, key.topic, query);
  }

  async page(): Promise<JobPage> {
    const [, number, position = "", ends = ""] = TOKEN.exec(this.#query.after || "0.0") ?? [];
    const first = Number(number);
    if (first !== DELAYED && !(first < DELAYED && /^\d{1,15}$/.test(position))) {
      throw invalidToken();
    }
    const { jobs } = this.#page;
    const sections = this.#sections(first, ends.split("~").slice(1).map(Number));
    for (const [index, section] of sections.entries()) {
      const start = section.at === first ? position : "";
      const next = await (section.at === DELAYED
        ? this.#addDelayed(start, section.end)
        : this.#scan(section, Number(start)));
      if (next === undefined) continue;
      const later = sections.slice(index, index + TOKEN_ENDS_MAX).map(({ end }) => `~${end}`);
      return { jobs, next: `${section.at}.${next}${later.join("")}` };
    }
    return { jobs, next: "" };
  }

  get #group(): Group | undefined {
    return this.#host.groups.find(this.#key.group, this.#key.topic);
  }

  /** The sections from `first` on. `ends` has the ends that the first of them had on the previous page. */
  #sections(first: number, ends: readonly number[]): Section[] {
    const { deps, deadTopics } = this.#host.groups;
    const { state, only } = this.#query;
    const { topic } = this.#key;
    const group = this.#group;
    const logs = new Map<number, PartitionReader | undefined>();
    const stored = deps.topics.named(topic);
    const byUrgency =
      stored && hasPriorities(stored) ? PRIORITIES.map((each) => PRIORITY_PARTITIONS[each]) : [];
    for (let at = 0; at < (stored?.partitionCount ?? 1); at++) {
      const log = findPartition(deps.topics, { topic, partition: byUrgency[at] ?? at });
      if (state !== "dead") logs.set(at, log);
    }
    logs.set(
      LETTERS,
      group && !deadTopics.rejection(group) ? lettersOf(deps.topics, group) : undefined,
    );
    if (state === "waiting" && only !== "queued") {
      logs.set(DELAYED, this.#host.delays.topics.find(topic)?.records.reader);
    }
    return [...logs]
      .filter(([at]) => at >= first)
      .map(([at, log], index) => ({
        at,
        log,
        end: Math.min(ends[index] ?? Infinity, log?.stableOffset ?? 0),
      }));
  }

  /** Adds the section's jobs from `start` on. Returns the offset for the next page, or undefined at the section's end. */
  async #scan(section: Section, start: number): Promise<number | undefined> {
    const { log, end } = section;
    let next = start;
    while (log !== undefined && next < end) {
      if (this.#windows >= PAGE_WINDOWS_MAX) return next;
      const { offsets, to: windowEnd } = await this.#host.whenCommitted(() =>
        this.#window(section, log, next),
      );
      if (windowEnd < end) this.#windows += 1;
      for (; (next = offsets.next(next)) < windowEnd;) {
        if (this.#page.isFull) return next;
        this.#caller.signal?.throwIfAborted();
        const { candidates, to } = await this.#read(section, log, next, offsets);
        const listed = await this.#host.whenCommitted(() => this.#take(section, log, candidates));
        for (const each of listed) {
          if (this.#page.room === 0) return each.record.offset;
          await this.#add(section, each);
        }
        next = Math.min(to, windowEnd);
      }
      next = windowEnd;
    }
    return undefined;
  }

  /** The offsets in [`from`, `to`) that may be in the wanted state. `to` is the section's end, unless that is too far. */
  #window(
    { at, end }: Section,
    log: PartitionReader,
    from: number,
  ): { offsets: OffsetSet; to: number } {
    const { state, only } = this.#query;
    const listsQueued = state === "waiting" && only !== "delayed";
    const group = this.#group;
    const source = at === LETTERS ? group?.dead : group?.partitions[log.partition];
    const offsets = new OffsetSet();
    let to = end;
    const addAll = (range: GroupRange, except: OffsetSet | undefined): void => {
      const skipped = except?.within(range.from, range.to, WINDOW_ITEMS) ?? [];
      if (skipped.length === WINDOW_ITEMS) to = Math.min(to, (skipped.at(-1) as GroupRange).to);
      for (const each of without([range], skipped)) offsets.add(each);
    };
    const stored = { from: Math.max(from, log.lowestOffset), to: end };
    if (state === "dead") addAll(stored, group?.settled);
    if (source === undefined && listsQueued && at !== LETTERS) offsets.add(stored);
    if (source === undefined || state === "dead") return { offsets, to };
    if (listsQueued && at !== LETTERS) {
      addAll({ from: Math.max(stored.from, source.cursor), to: end }, source.hidden);
    }
    const wanted =
      listsQueued && at === LETTERS
        ? source.group.wanted.within(stored.from, end, WINDOW_ITEMS)
        : [];
    if (wanted.length === WINDOW_ITEMS) to = (wanted.at(-1) as GroupRange).to;
    for (const range of wanted) offsets.add(range);
    for (const lane of source.lanes.values()) {
      const span = spanOf(lane, this.#query);
      offsets.add(lane.isHeld ? span : { from: Math.max(span.from, stored.from), to: span.to });
    }
    let count = 0;
    const { rows } = source.group;
    const tenant = hashOfTenant(this.#query.tenant ?? "");
    if (!this.#mayBeHeld(source)) return { offsets, to };
    source.held.visit(from, (offset, row) => {
      if (offset >= to) return false;
      const isOthers =
        tenant !== 0 && rows.has(row, field.IS_DIVERTED) && rows.get(row, field.TENANT) !== tenant;
      if (!isOthers && isWanted(this.#query, heldStateOf(source.group, row))) {
        offsets.add(rangeOf(offset));
      }
      if (++count === WINDOW_ITEMS) to = offset + 1;
      return true;
    });
    return { offsets, to };
  }

  /** Whether any held job outside a lane is in the wanted state. */
  #mayBeHeld(source: Source): boolean {
    const { heldCounts, postponedRows, dead } = source.group;
    const counts = {
      retrying: heldCounts.retrying,
      delayed: postponedRows.size,
      waiting:
        (source === dead ? heldCounts.redriven : heldCounts.waiting) +
        heldCounts.postponed -
        postponedRows.size,
    };
    return (["retrying", "delayed", "waiting"] as const).some(
      (each) => counts[each] > 0 && isWanted(this.#query, each),
    );
  }

  /** Reads the wanted records from `from` on, as far as one chunk goes. A held job can have a copy instead. */
  async #read(
    { at }: Section,
    log: PartitionReader,
    from: number,
    offsets: OffsetSet,
  ): Promise<{ candidates: Iterable<Candidate>; to: number }> {
    const { groups } = this.#host;
    const source = at === LETTERS ? undefined : this.#group?.partitions[log.partition];
    if (from < log.lowestOffset && source !== undefined) {
      const found = await groups.use(source.group).records.fetch(source, from);
      if (found.kind === "unreadable") throw found.error;
      this.#page.readBytes +=
        found.kind === "record" ? limits.listedJobBytes + found.bytes : chunkBytesMin;
      const candidates =
        found.kind === "record" ? [{ record: found.record, keyHash: 0, isWhole: true }] : [];
      return { candidates, to: from + 1 };
    }
    const readBytes = offsets.has(from + 1) ? chunkBytesMax : headReadBytes;
    const chunk = await readChunk(groups.cache, log, from, { readBytes, sender: this.#caller });
    if (chunk === undefined) {
      return { candidates: [], to: source === undefined ? log.lowestOffset : from };
    }
    this.#page.readBytes += chunk.memoryBytes;
    return { candidates: candidatesIn(chunk, from, (offset) => offsets.has(offset)), to: chunk.to };
  }

  /** Returns the candidates that are in the wanted state, and one more than the page has room for. */
  #take({ at, end }: Section, log: PartitionReader, candidates: Iterable<Candidate>): Listed[] {
    const view = new JobView(this.#host.groups, this.#key, this.#caller);
    const listed: Listed[] = [];
    const mayRead = at !== LETTERS || this.#caller.mayReadLetters();
    for (const candidate of candidates) {
      const { record, keyHash } = candidate;
      const { offset } = record;
      if (offset >= end || listed.length > this.#page.room) break;
      if (log.isErased(offset)) continue;
      const found =
        at === LETTERS
          ? this.#ofLetter(view, log, candidate)
          : {
              finding: view.look({ log, offset, content: keyHash, isPassed: true }),
              position: { partition: log.partition, offset },
            };
      if (found === undefined) continue;
      const { finding, position } = found;
      // A redriven job is listed with its letter.
      if (typeof finding === "function" || (at !== LETTERS && finding.letter !== undefined)) {
        continue;
      }
      const isDelayed = finding.state === "waiting" && (finding.nextAttemptAtMs ?? 0) > 0;
      if (!isWanted(this.#query, isDelayed ? "delayed" : finding.state)) continue;
      if (position === undefined && this.#query.allLetters !== true) continue;
      if (this.#page.matches(jobIdIn(record), record, mayRead)) {
        listed.push({ ...candidate, finding, position });
      }
    }
    return listed;
  }

  /** `position` is undefined if the letter belongs to no job of this group, for example after a reset. */
  #ofLetter(
    view: JobView,
    log: PartitionReader,
    { record, keyHash }: Candidate,
  ): Omit<Listed, keyof Candidate> | undefined {
    const group = this.#group;
    if (group === undefined) return undefined;
    const { offset, headers } = record;
    const row = group.dead.rows.get(offset);
    const failure = shownFailure(record, this.#caller);
    if (row !== undefined) {
      const finding = view.ofRow(row);
      const position = {
        partition: group.rows.get(row, field.PARTITION),
        offset: positionOf(group, row),
      };
      return {
        finding: finding.state === "dead" ? { ...finding, ...failure } : finding,
        position: position.offset < 0 ? undefined : position,
      };
    }
    const isRedriven = group.wanted.has(offset);
    if (!isRedriven && group.settled.has(offset)) return undefined;
    const origin = originOfLetter(headers);
    const source =
      origin.topicId === group.topicId ? group.partitions[origin.partition] : undefined;
    const isOwn = source !== undefined && isForgotten(source, origin.offset, keyHash);
    if (isOwn) this.#host.groups.listedLetters.add(log, origin.partition, origin.offset, offset);
    const finding: Finding = isRedriven ? view.ofWanted(offset) : { state: "dead", ...failure };
    return {
      finding: { ...finding, letter: { log, offset } },
      position: isOwn ? origin : undefined,
    };
  }

  async #add({ at }: Section, { record, isWhole, finding, position }: Listed): Promise<void> {
    const shown = finding.errorAt
      ? await withError(this.#host.groups, finding, undefined, this.#caller)
      : finding;
    const status = reportOf(shown, position, jobIdIn(record));
    const isLetter = at === LETTERS;
    const mayRead = !isLetter || this.#caller.mayReadLetters();
    this.#page.add(
      isLetter && this.#query.allLetters === true
        ? { ...status, letterOffset: record.offset }
        : status,
      mayRead ? record : { value: null },
      isWhole && mayRead && !(isLetter && originOfLetter(record.headers).isOmitted),
    );
  }

  /** Returns the position of the next page, or undefined at the end. */
  async #addDelayed(after: string, end: number): Promise<string | undefined> {
    const { references } = this.#host.delays;
    let next = after;
    while (end > 0 && !this.#page.isFull) {
      const query = {
        after: next,
        limit: this.#page.room,
        bytesMax: limits.pageBytesMax - this.#page.bytes,
        end,
      };
      const page = await references.list(this.#key.topic, query, this.#caller.signal);
      this.#page.readBytes += chunkBytesMin;
      for (const { atMs, receipt, jobId, partition = 0, record } of page.jobs) {
        const status = reportOf(
          { state: "waiting", nextAttemptAtMs: atMs },
          undefined,
          jobId,
          receipt,
        );
        this.#page.readBytes += limits.listedJobBytes + recordBytes(record);
        if (this.#page.matches(jobId, record)) {
          this.#page.add({ ...status, partition }, record, true);
        }
      }
      next = page.next;
      if (next === "") return undefined;
      // A short page has skipped schedules, whose size is not known here, or has reached its size.
      if (page.jobs.length < query.limit) break;
    }
    return end > 0 ? next : undefined;
  }
}

function isWanted({ state, only }: JobQuery, found: Finding["state"] | "delayed"): boolean {
  if (found !== "waiting" && found !== "delayed") {
    return found === state && (only !== "delayed" || found === "retrying");
  }
  return (
    state === "waiting" && (only === undefined || (found === "delayed") === (only === "delayed"))
  );
}

/** A range, possibly empty, that includes all of the lane's records in a state. */
function spanOf(lane: Lane, query: JobQuery): GroupRange {
  const { from, later, source, known, count } = lane;
  const hasState = isWanted(query, headStateOf(lane));
  if (query.state !== "waiting" || query.only === "delayed" || lane.isHeld) {
    return { from, to: hasState ? Math.max(from + 1, lane.leasedTo) : from };
  }
  const isKnown = source.group.order !== "partition" && known >= count;
  return {
    from: hasState ? from : (later?.peek() ?? from + 1),
    to: isKnown ? (later?.peekLast() ?? from) + 1 : source.cursor,
  };
}
