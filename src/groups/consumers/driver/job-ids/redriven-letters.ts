/**
 * Reads the dead letters that a topic's groups have redriven, to give their jobs their ids back. A redrive only stores
 * ranges of offsets, so this notices new ones by comparison, whichever command has added them.
 */
import { JOB_ID_HEADER } from "#base";
import type { LeasedRecord } from "#base";
import { indexAt, settledOf, unionOf, within, without } from "#groups/consumers/core";
import type { Group, Ranges } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { Chunk } from "../chunk.ts";
import { jobOfLetter, originOfLetter } from "../dead-letter.ts";
import { lettersOf } from "../dead-topics.ts";
import { keyOf } from "../delays/stored.ts";
import { readChunk } from "../jobs/read-chunk.ts";
import * as limits from "../limits.ts";
import { nextTurn } from "../options.ts";
import type { EndingsHost } from "./job-endings.ts";

/** What a dead letter says about its job. */
export interface RedrivenJob {
  /** The hash of the job's id. */
  readonly key: Buffer;
  readonly partition: number;
  readonly offset: number;
  readonly keyHash: number;
  readonly timestampMs: number;
}

export interface RedrivenLettersOptions {
  readonly host: EndingsHost;
  readonly topic: { readonly id: number; readonly name: string };
  readonly signal: AbortSignal;
  /** Returns false, and changes nothing, if the topic has no room for the job's id. */
  readonly adopt: (job: RedrivenJob) => boolean;
}

interface Progress {
  /** A reset, or a new dead-letter topic, makes the rest obsolete. */
  readonly epoch: number;
  readonly topicId: number;
  /** The letters that need no further reading. */
  read: Ranges;
  /** The group's redrives as of the last time that all their letters had been read. */
  complete: { readonly choice: Group["choice"]; readonly redriveTo: number } | undefined;
}

export class RedrivenLetters {
  /** Whether the last reading stopped because the topic's share of ids was full. */
  isPaused = false;
  readonly #options: RedrivenLettersOptions;
  readonly #progress = new WeakMap<Group, Progress>();
  #reading: Promise<void> | undefined;

  constructor(options: RedrivenLettersOptions) {
    this.#options = options;
    // The previous leader has seen the redrives that have ended.
    for (const group of this.#groups) this.#progressOf(group).read = passedIn(group);
  }

  /** Returns undefined if all redriven letters have been read. Otherwise, ask again once the promise has resolved. */
  pending(): Promise<void> | undefined {
    if (this.#reading !== undefined) return this.#reading;
    for (const group of this.#groups) {
      if (group.dead.redriveTo === 0 || this.#unreadIn(group).length === 0) continue;
      this.#reading = this.#read(group).finally(() => (this.#reading = undefined));
      // Not every caller waits.
      this.#reading.catch(failureOf);
      return this.#reading;
    }
    this.isPaused = false;
    return undefined;
  }

  get #groups(): Iterable<Group> {
    return this.#options.host.groups.reading(this.#options.topic.name);
  }

  #progressOf(group: Group): Progress {
    const { epoch, dead } = group;
    const known = this.#progress.get(group);
    if (known?.epoch === epoch && known.topicId === dead.redriveTopicId) return known;
    const read = known?.topicId === dead.redriveTopicId ? passedIn(group) : [];
    const progress = { epoch, topicId: dead.redriveTopicId, read, complete: undefined };
    this.#progress.set(group, progress);
    return progress;
  }

  #unreadIn(group: Group): Ranges {
    const { choice, dead, topicId } = group;
    const { redriveTo, redriveTopicId, outcomes } = dead;
    const progress = this.#progressOf(group);
    const { read, complete } = progress;
    if (complete?.redriveTo === redriveTo && complete.choice === choice) return [];
    const log = lettersOf(this.#options.host.deps.topics, group);
    if (topicId !== this.#options.topic.id || log?.topicId !== redriveTopicId) return [];
    // `choice.redriven` drops a letter that has ended, but its job must get its id back even then. The settled letters
    // include it. Below `unknownBelow`, they may include discarded ones.
    const recent = within(settledOf(group), outcomes.unknownBelow, Infinity);
    const running = choice?.redriven ?? settledOf(group);
    const redriven = unionOf(...running, ...without(recent, outcomes.discarded));
    const unread = within(without(redriven, read), log.lowestOffset, log.stableOffset);
    if (unread.length === 0) progress.complete = { choice, redriveTo };
    return unread;
  }

  async #read(group: Group): Promise<void> {
    const { host } = this.#options;
    const log = lettersOf(host.deps.topics, group) as PartitionReader;
    const progress = this.#progressOf(group);
    this.isPaused = false;
    try {
      for (const { from, to } of this.#unreadIn(group)) {
        for (let next = from; next < to && !group.isDeleted;) {
          const readBytes = to - next > 1 ? limits.chunkBytesMax : limits.headReadBytes;
          const chunk = await this.#chunkAt(group, log, next, readBytes);
          const end = Math.min(to, chunk?.to ?? log.lowestOffset);
          next = chunk === undefined ? end : await this.#adoptAll(group, chunk, next, end);
          const deleted = { from: 0, to: log.lowestOffset };
          progress.read = unionOf(deleted, ...progress.read, { from, to: next });
          this.isPaused = next < end;
          if (this.isPaused) return;
          if (next < to) await nextTurn(host.deps);
        }
      }
    } catch (caught) {
      // Once the group has passed an unreadable letter, that letter must no longer block the topic's ids.
      progress.read = unionOf(...progress.read, ...passedIn(group));
      throw caught;
    }
  }

  /** Returns the offset of the first letter for which there is no room, or `to`. */
  async #adoptAll(group: Group, chunk: Chunk, from: number, to: number): Promise<number> {
    const { host, topic, adopt } = this.#options;
    for (const letterOffset of chunk.offsets.slice(indexAt(chunk, from), indexAt(chunk, to))) {
      const letter = recordIn(chunk, letterOffset);
      const origin = letter && jobOfLetter(group, letter.headers);
      if (letter === undefined || origin === undefined) continue;
      const { partition, offset } = origin;
      const log = host.deps.topics.partition({ topic: topic.name, partition });
      if (log === undefined || offset >= log.stableOffset) continue;
      // A letter without the record's value lacks its headers too. Its job then runs from the original record.
      const job = originOfLetter(letter.headers).isOmitted
        ? recordIn(await this.#chunkAt(group, log, offset, limits.headReadBytes), offset)
        : letter;
      const id = job?.headers.findLast(({ key }) => key === JOB_ID_HEADER)?.value;
      if (job === undefined || !id || id.length === 0 || log.isErased(offset)) continue;
      const { keyHash, timestampMs } = job;
      const key = keyOf(Buffer.from(id).toString());
      if (!adopt({ key, partition, offset, keyHash, timestampMs })) return letterOffset;
    }
    return to;
  }

  async #chunkAt(
    { owner: sender }: Group,
    log: PartitionReader,
    offset: number,
    readBytes: number,
  ): Promise<Chunk | undefined> {
    const { host, signal } = this.#options;
    const chunk = await readChunk(host.progress.cache, log, offset, { readBytes, sender });
    signal.throwIfAborted();
    return chunk;
  }
}

/** Settled letters that the group will not deliver. Some that lie between unfinished ones are missing. */
function passedIn(group: Group): Ranges {
  const { cursor, lanes } = group.dead;
  const inLanes = Array.from(lanes.values(), ({ from, hasHead, count }) => ({
    from,
    to: hasHead && count === 1 ? from + 1 : cursor,
  }));
  const settled = settledOf(group);
  const unchosen = without(settled, group.choice?.redriven ?? settled);
  return unionOf(...unchosen, ...without(within(settled, 0, cursor), unionOf(...inLanes)));
}

function recordIn(
  chunk: Chunk | undefined,
  offset: number,
): (Pick<LeasedRecord, "headers" | "timestampMs"> & { keyHash: number }) | undefined {
  const found = chunk?.recordAt(offset);
  if (chunk === undefined || found?.kind !== "record") return undefined;
  const { headers, timestampMs } = found.record;
  return { headers, timestampMs, keyHash: chunk.keys[indexAt(chunk, offset)] as number };
}
