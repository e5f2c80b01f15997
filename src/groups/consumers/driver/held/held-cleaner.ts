/**
 * Keeps a few waiting jobs from holding many finished records on disk. If the records that are still needed fill under
 * a quarter of a partition's prefix, the leader appends them to `HELD_TOPIC`, and the prefix can be deleted. The same
 * rule cleans that topic. Both run in the background, one at a time.
 */
import { DEFAULT_TOPIC, detach, HELD_TOPIC, recordSize, retentionOf, waitsForWorkers } from "#base";
import type { LeasedRecord, RecordInput } from "#base";
import {
  copyOf,
  field,
  firstUncopied,
  lowestInLanes,
  offsetOf,
  transitions,
} from "#groups/consumers/core";
import type { Group, Source } from "#groups/consumers/core";
import { failureOf } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { ActiveGroups } from "../active-groups.ts";
import type { Attachments } from "../attachments.ts";
import { logOf } from "../gone-heads.ts";
import { encodeCopy, isStored } from "./held-records.ts";
import { readChunk } from "../read-chunk.ts";
import * as limits from "../limits.ts";
import { keyHashOf } from "../dead-letters/redrives.ts";

/** A prefix is worth freeing if it has this many offsets for each record that must be copied. */
const OFFSETS_PER_COPY = 4;
/** Under a size limit, a job is copied once it has waited this long. Most retries end sooner. */
const COPY_AFTER_MS_MAX = 60_000;
const COPIED_BYTES_PER_ENTRY = 256 * 1024;
const COPIED_RECORDS_PER_ENTRY = 1_024;
/** `HELD_TOPIC` is cleaned at most this often. The sizes are not known in advance, so a large pass waits longer. */
const CLEAN_PAUSE_MS = 10_000;
const CLEANED_BYTES_PER_MS = 1_024;

interface Host {
  readonly groups: ActiveGroups;
  command<T>(run: (entry: Attachments) => T, owner?: string): Promise<T>;
}

/** A record to append to `HELD_TOPIC`. `store` is called in the entry, with the new offset. */
interface Move {
  readonly offset: number;
  isNeeded(): boolean;
  recordOf(record: LeasedRecord): RecordInput;
  store(offset: number, record: LeasedRecord): void;
}

export class HeldCleaner {
  readonly #host: Host;
  #isRunning = false;
  #cleanAtMs = 0;
  /** The number of unneeded records that the last pass has left. */
  #garbageLeft = 0;
  #groupIds: number[] = [];
  /** The topics whose jobs may have left records, although they have ended. */
  readonly #topicIds = new Set<number>();
  /** Set after a group or topic was deleted, because its records must not linger. */
  #mustClean = false;

  constructor(host: Host) {
    this.#host = host;
  }

  /** Call it before the groups of deleted topics are deleted. */
  sweep(): void {
    const { core, deps } = this.#host.groups;
    for (const { topicId } of core.all()) this.#topicIds.add(topicId);
    for (const id of this.#topicIds) {
      if (deps.topics.withId(id) === undefined && this.#topicIds.delete(id)) this.#mustClean = true;
    }
    if (this.#isRunning) return;
    this.#isRunning = true;
    // After a failure, the next sweep tries again.
    detach(
      this.#run()
        .catch(failureOf)
        .then(() => (this.#isRunning = false)),
    );
  }

  async #run(): Promise<void> {
    const { core, held } = this.#host.groups;
    const groups = [...core.all()].filter(({ rowCount }) => rowCount > 0);
    this.#mustClean ||= this.#groupIds.some((id) => !core.context.groups.has(id));
    this.#groupIds = groups.map(({ id }) => id);
    for (const group of held.isWritable ? groups : []) {
      if (group.partitions.every((source) => source.held.size === 0)) continue;
      // An unreadable record must not hold up the other partitions, or the cleaning.
      for (const source of group.partitions) await this.#copyOldJobs(source).catch(failureOf);
    }
    await this.#clean();
  }

  async #copyOldJobs(source: Source): Promise<void> {
    const { group, held } = source;
    const { rows, context } = group;
    const log = held.size === 0 ? undefined : logOf(this.#host.groups.deps.topics, source);
    const afterMs = log && this.#copyAfterMs(group, log);
    if (log === undefined || afterMs === undefined || group.isDeleted) return;
    const from = firstUncopied(source);
    const to = from === Infinity ? from : lowestInLanes(source);
    if (OFFSETS_PER_COPY * (held.countBelow(to) - held.countBelow(from)) > to - from) return;
    const moves: Move[] = [];
    held.visit(from, (offset, row) => {
      if (offset >= to || rows.get(row, field.ADDED_MS) > context.wallMs - afterMs) return false;
      const isNeeded = (): boolean => held.get(offset) === row && copyOf(group, row) < 0;
      const recordOf = (record: LeasedRecord): RecordInput => encodeCopy(group, row, record);
      const store = (at: number, { key }: LeasedRecord): void =>
        transitions.storeCopy(group, row, at, keyHashOf(key));
      if (isNeeded()) moves.push({ offset, isNeeded, recordOf, store });
      return moves.length < 16 * COPIED_RECORDS_PER_ENTRY;
    });
    await this.#move(log, moves, group.owner);
  }

  /** Undefined if no retention limit waits for the group's jobs. A compacted job is superseded, and must not stay. */
  #copyAfterMs({ topicId, topic }: Group, log: PartitionReader): number | undefined {
    const { topics } = this.#host.groups.deps;
    const { settings = {} } = topics.withId(topicId) ?? {};
    if (log.isCompacted === true || !waitsForWorkers(settings)) return undefined;
    const isDefault = topic === DEFAULT_TOPIC;
    const { retentionMs, retentionBytes } = isDefault ? topics.retention : retentionOf(settings);
    const none = isDefault ? 0 : -1;
    if (retentionBytes === none) return retentionMs === none ? undefined : retentionMs;
    return Math.min(COPY_AFTER_MS_MAX, retentionMs === none ? Infinity : retentionMs);
  }

  async #clean(): Promise<void> {
    const { core, deps, held } = this.#host.groups;
    const { log } = held;
    const { table } = core.context;
    if (log === undefined || deps.clock.monotonic() < this.#cleanAtMs) return;
    const garbageOf = (): number => log.highWatermark - log.lowestOffset - table.heldRecords;
    if (garbageOf() <= (this.#mustClean ? 0 : this.#garbageLeft)) return;
    // The command waits for the entry in flight, whose rows may still point at earlier records if it fails.
    const { end, moves } = await this.#host.command(() => ({
      end: log.highWatermark,
      moves: this.#needed(log),
    }));
    const isSparse = this.#mustClean || OFFSETS_PER_COPY * moves.length <= end - log.lowestOffset;
    this.#mustClean = false;
    this.#cleanAtMs = deps.clock.monotonic() + CLEAN_PAUSE_MS;
    const bytes = isSparse ? await this.#move(log, moves, "") : 0;
    this.#cleanAtMs += bytes / CLEANED_BYTES_PER_MS;
    const before = await this.#host.command(
      () => moves.find((move) => move.isNeeded())?.offset ?? end,
    );
    if (held.log === log && before > log.lowestOffset) await deps.deleteBefore(before, HELD_TOPIC);
    this.#garbageLeft = Math.max(0, garbageOf());
  }

  /** The records of `HELD_TOPIC` that rows point at, in offset order. */
  #needed(log: PartitionReader): Move[] {
    const { context } = this.#host.groups.core;
    const { rows } = context.table;
    const moves: Move[] = [];
    for (let row = 0; row < rows.end && moves.length < context.table.heldRecords; row++) {
      if (rows.stateOf(row) === "free") continue;
      const error = rows.get(row, field.ERROR);
      const copy = rows.has(row, field.HAS_LETTER) ? -1 : rows.get(row, field.CONTENT);
      if (isStored(log, error)) moves.push(new Pointer(context, row, error, false));
      if (isStored(log, copy)) moves.push(new Pointer(context, row, copy, true));
    }
    return moves.sort((one, other) => one.offset - other.offset);
  }

  /** Reads the records and appends them to `HELD_TOPIC`. Stops at one that does not fit. Resolves with their size. */
  async #move(log: PartitionReader, moves: readonly Move[], sender: string): Promise<number> {
    const { cache, held } = this.#host.groups;
    let total = 0;
    for (let next = 0; next < moves.length;) {
      const read: (readonly [Move, LeasedRecord])[] = [];
      let bytes = 0;
      while (
        next < moves.length &&
        bytes < COPIED_BYTES_PER_ENTRY &&
        read.length < COPIED_RECORDS_PER_ENTRY
      ) {
        const move = moves[next++] as Move;
        if (!move.isNeeded()) continue;
        const chunk = await readChunk(cache, log, move.offset, {
          readBytes: limits.headReadBytes,
          sender,
        });
        const found = chunk?.recordAt(move.offset);
        if (found?.kind !== "record" || found.bytes > limits.heldCopyBytesMax) continue;
        read.push([move, found.record]);
        bytes += recordSize(found.record);
      }
      const write = (entry: Attachments): boolean => {
        if (entry.room.diskRejection("deadLetters") !== undefined || !held.isWritable) return false;
        for (const [move, record] of read) {
          if (!move.isNeeded() || !isStored(log, move.offset)) continue;
          const attachment = held.attachmentOf(move.recordOf(record));
          if (entry.fit([attachment])) move.store(held.add(entry, attachment), record);
        }
        return true;
      };
      if (read.length > 0 && !(await this.#host.command(write, sender))) break;
      total += bytes;
    }
    return total;
  }
}

/** Takes the copies away from the held jobs below `ends`, by partition. The jobs then end like others without a record. */
export async function dropCopies(
  host: Host,
  topic: string,
  ends: ReadonlyMap<number, number>,
): Promise<void> {
  const { groups } = host;
  for (const group of [...groups.core.reading(topic)]) {
    for (const [partition, end] of ends) {
      const source = group.partitions[partition];
      const step = (from: number): number => {
        const rows = groups.refresh(group)
          ? source?.held.values(from, end, COPIED_RECORDS_PER_ENTRY)
          : [];
        let to = Infinity;
        for (const row of rows ?? []) {
          to = offsetOf(group, row) + 1;
          if (copyOf(group, row) >= 0) transitions.storeCopy(group, row, -1);
        }
        source?.suspects.add({ from, to: Math.min(to, end) });
        group.wake();
        return to;
      };
      for (let next = 0; source !== undefined && source.held.next(next) < end;) {
        const from = next;
        next = await host.command(() => step(from), group.owner);
      }
    }
  }
}

/** A class, because there can be a million of them. */
class Pointer implements Move {
  readonly offset: number;
  readonly #context: Group["context"];
  readonly #row: number;
  readonly #isCopy: boolean;

  constructor(context: Group["context"], row: number, offset: number, isCopy: boolean) {
    this.offset = offset;
    this.#context = context;
    this.#row = row;
    this.#isCopy = isCopy;
  }

  isNeeded(): boolean {
    const { rows } = this.#context.table;
    const row = this.#row;
    if (rows.stateOf(row) === "free") return false;
    const offset = this.#isCopy
      ? copyOf(this.#context.groupOf(row), row)
      : rows.get(row, field.ERROR);
    return offset === this.offset;
  }

  recordOf({ key, value, headers }: LeasedRecord): RecordInput {
    return { key, value, headers };
  }

  store(offset: number): void {
    const store = this.#isCopy ? transitions.storeCopy : transitions.storeError;
    store(this.#context.groupOf(this.#row), this.#row, offset);
  }
}
