/**
 * Sorts a topic's rows into lists, by the state of their jobs. Nothing reports the end of a job, so a list only says
 * what the row's last *review* found. Reviews go from the oldest row to the newest, so the lists of ended jobs are in
 * the order in which those ended, which is also the order of eviction.
 */
import { detach } from "#base";
import { failureOf } from "#server/service";
import { type Dependencies, nextTurn } from "../options.ts";
import type { Ending, JobEndings } from "./job-endings.ts";
import { decodeRow, decodeWhereabouts, entryIndexAt, holdsIdAt, stageAt } from "./job-row.ts";
import * as limits from "./limits.ts";
import { NONE, RowTable } from "./row-table.ts";
import { isKeyedByPosition } from "./tickets.ts";

/** The rows that a new leader has not reviewed yet, in the order of the log. */
const LOADED = 0;
const DELAYED = 1;
const UNFINISHED = 2;
/** Rebuilt from a dead letter, and not in the log yet. The lists up to here count as ids, and are never evicted. */
const RESTORED = 3;
/** Unfinished, but without an id. */
const FOLLOWED = 4;
/** Ended long after newer jobs. The row is written again, so that the next leader loads it after theirs. */
const LATE = 5;
/** Ended, and waiting to be sorted into one of the next two lists. */
const UNSURE = 6;
const ENDED = 7;
const DEAD = 8;
const GONE = 9;

export interface ReviewsOptions {
  readonly deps: Dependencies;
  readonly endings: JobEndings;
  /** The ending of a row. Unlike `JobEndings.of`, it allows for other jobs with the row's id. */
  readonly endingAt: (slot: number) => Ending;
  /** The number of rows that fit into memory. */
  readonly rowsMax: number;
  /** False once the topic is deleted or the leadership has ended. Check it after each `await`: a review would throw. */
  readonly exists: () => boolean;
  readonly onChange: () => void;
}

export class RowReviews {
  readonly table: RowTable;
  readonly #options: ReviewsOptions;
  /** The sweep of ended and delayed jobs continues below this slot. */
  #sweptTo = 0;
  /** A job is late if its entry is older than this, because a whole *block* of newer jobs has ended before it. */
  #lateBelowIndex = 0;
  readonly #block = { count: 0, firstIndex: Infinity };
  #catchingUp: Promise<void> | undefined;
  #sorting: Promise<void> | undefined;
  #nextReadAtMs = 0;

  constructor(options: ReviewsOptions) {
    this.#options = options;
    this.table = new RowTable(GONE + 1, options.deps.random.u32());
  }

  /** An upper bound for the number of unfinished ids. */
  get idCount(): number {
    return this.#sizeOf(LOADED, DELAYED) + this.#sizeOf(UNFINISHED, RESTORED);
  }

  /** The number of rows that `noteAll` reviews. */
  get openCount(): number {
    return this.#sizeOf(LOADED, UNFINISHED) + this.#sizeOf(FOLLOWED, DEAD);
  }

  get deadCount(): number {
    return this.table.sizeOf(DEAD);
  }

  /** The number of rows that are evicted before dead ids. */
  get spareCount(): number {
    return this.#sizeOf(LATE, UNSURE) + this.#sizeOf(ENDED, GONE);
  }

  get hasUnsaved(): boolean {
    return this.#sizeOf(RESTORED, LATE) > 0;
  }

  /** Adds or replaces a row. */
  put(key: Uint8Array, keyAt: number, value: Uint8Array, at: number, isLoading: boolean): number {
    const list = openListOf(value, at);
    const slot = this.table.put(key, keyAt, isLoading && list !== DELAYED ? LOADED : list);
    this.table.write(slot, value, at);
    return slot;
  }

  /** Counts the row as an unfinished id until its next review, because its job was redriven. */
  revive(slot: number, isRestored = false): void {
    const list = this.table.listOf(slot);
    if (list !== DELAYED && list !== RESTORED) {
      this.table.move(slot, isRestored ? RESTORED : UNFINISHED, 0);
    }
  }

  markGone(slot: number): void {
    this.table.move(slot, GONE, 0);
  }

  /** Reviews one row for a call. */
  review(slot: number): Ending {
    if (this.table.listOf(slot) === LOADED) return this.#options.endingAt(slot);
    return this.#review(slot);
  }

  /**
   * Reviews the oldest unfinished jobs, which are the likeliest to have ended. Returns false if its time ran out
   * while it was still finding ended ones.
   */
  reviewOldest(missesMax: number = limits.reviewMissesMax): boolean {
    const { table } = this;
    let isDone = this.#walk(table.firstOf(LOADED), Infinity) === NONE;
    for (const list of isDone ? [UNFINISHED, FOLLOWED] : []) {
      const size = table.sizeOf(list);
      const isCutShort = this.#walk(table.firstOf(list), missesMax, NONE) !== NONE;
      if (isCutShort && table.sizeOf(list) < size) isDone = false;
    }
    this.#options.onChange();
    return isDone;
  }

  /** Like `reviewOldest`, but only if the oldest job would be late. A restart must not come before that is noted. */
  reviewOvertaken(): void {
    const slot = this.table.firstOf(UNFINISHED);
    if (slot === NONE || !this.#isLate(slot)) return;
    this.#walk(slot, limits.overtakenMissesMax);
    this.#options.onChange();
  }

  /** Repeats `reviewOldest` in later turns until it is done. Concurrent callers share the work. */
  catchUp(): Promise<void> {
    const { deps, exists } = this.#options;
    const run = async (): Promise<void> => {
      do await nextTurn(deps);
      while (exists() && !this.reviewOldest());
    };
    return (this.#catchingUp ??= run().finally(() => (this.#catchingUp = undefined)));
  }

  /** Reviews further unfinished jobs, from the oldest if `restarts`. Returns false if more of them remain. */
  reviewFurther(missesMax: number, restarts = false): boolean {
    const { table } = this;
    if (restarts || table.hand === NONE) table.hand = table.firstOf(UNFINISHED);
    table.hand = this.#walk(table.hand, missesMax);
    this.#options.onChange();
    return table.hand === NONE;
  }

  sweep(): void {
    const { table } = this;
    const count = Math.max(limits.sweptRowsMin, Math.ceil(table.size * limits.sweptRowsFraction));
    if (this.#catchingUp !== undefined) return;
    if (!this.reviewOldest(Math.min(count, limits.reviewMissesMax))) {
      detach(this.catchUp());
      return;
    }
    this.reviewFurther(count);
    // The pass runs downwards, so that a removal cannot move a row out of its way.
    const isOver = this.#timeLimit();
    let slot = Math.min(this.#sweptTo || table.size, table.size);
    for (let done = 1; done <= count && slot > 0; done++) {
      if (table.listOf(--slot) !== UNFINISHED) detach(this.#review(slot));
      if (done % limits.reviewsPerClockRead === 0 && isOver()) break;
    }
    this.#sweptTo = slot;
    this.#options.onChange();
    detach(this.sort());
  }

  /** For a manual clock: reviews all jobs that can end. */
  noteAll(): void {
    this.reviewOldest(Infinity);
    this.#walk(this.table.firstOf(DEAD), Infinity);
    this.#options.onChange();
  }

  /** Reads dead letters, to find out which of the ended jobs are dead. */
  sort(): Promise<void> | undefined {
    if (this.table.sizeOf(UNSURE) === 0) return this.#sorting;
    return (this.#sorting ??= this.#sort().finally(() => (this.#sorting = undefined)));
  }

  /** The slots of up to `count` rows that must be written to the log. Call `saved` for each. */
  unsaved(count: number): number[] {
    const restored = this.table.slotsOf(RESTORED, count);
    return restored.concat(this.table.slotsOf(LATE, count - restored.length));
  }

  saved(slot: number): void {
    const { table } = this;
    const ending = table.listOf(slot) === LATE ? this.#options.endingAt(slot) : undefined;
    const list = ending === undefined ? UNFINISHED : this.#listAfterEnd(slot, ending);
    table.move(slot, list, table.sinceMs(slot));
  }

  /** The slots of the oldest `count` rows that hold an id. Their jobs may have ended since their last review. */
  oldest(count: number): number[] {
    return this.table.slotsOf(UNFINISHED, count);
  }

  /** The slots of up to `count` jobs that are gone, or that ended a day ago and are not dead. */
  expired(count: number): number[] {
    const beforeMs = this.#options.deps.clock.now() - limits.endedRowMs;
    const { table } = this;
    const isOld = (slot: number): boolean =>
      table.listOf(slot) === GONE || table.sinceMs(slot) <= beforeMs;
    return this.#removable([GONE, ENDED], count, isOld);
  }

  /** The slots of some rows that hold no unfinished id, least useful first. `excess` rows must go in all. */
  evicted(excess: number): number[] {
    const step = (count: number): number => Math.min(count, limits.removedRowsPerStep);
    const spare = this.#removable([GONE, ENDED], step(excess));
    if (spare.length > 0) return spare;
    detach(this.sort());
    // Each unsorted row may turn out to be less useful than a dead id. Waiting for them must not exhaust the memory.
    const unsorted = this.table.sizeOf(LOADED) + this.spareCount;
    const sure = this.#removable([DEAD, FOLLOWED], step(excess - unsorted));
    if (sure.length > 0) return sure;
    return this.#removable([UNSURE, LATE, DEAD, FOLLOWED], step(excess - limits.excessRowsMax));
  }

  /** Takes the rows from the first of `lists` that has any to remove. */
  #removable(lists: readonly number[], count: number, isDue?: (slot: number) => boolean): number[] {
    const { table } = this;
    const slots: number[] = [];
    for (const list of lists) {
      let slot = table.firstOf(list);
      for (let left = count; left > 0 && slot !== NONE && isDue?.(slot) !== false; left--) {
        const next = table.after(slot);
        // A reset, a redrive or a new group can have revived the job since its last review.
        const ending = this.#review(slot);
        if (ending === "gone" || (typeof ending === "string" && table.listOf(slot) === list)) {
          slots.push(slot);
        }
        slot = next;
      }
      if (slots.length > 0) break;
    }
    this.#options.onChange();
    return slots;
  }

  /**
   * Reviews a list from `first` on, until `missesMax` rows have stayed in it. Returns `missed` then, by default the
   * next slot. Returns the next slot if the time has run out, and `NONE` at the end of the list.
   */
  #walk(first: number, missesMax: number, missed?: number): number {
    if (first === NONE) return NONE;
    const { table } = this;
    const list = table.listOf(first);
    // With a manual clock, the result must not depend on the machine's speed.
    const isOver = this.#options.deps.clock.isManual === true ? undefined : this.#timeLimit();
    let slot = first;
    for (let done = 1, misses = 0; slot !== NONE; done++) {
      const current = slot;
      slot = table.after(current);
      detach(this.#review(current, true));
      if (table.listOf(current) === list && ++misses === missesMax) return missed ?? slot;
      if (isOver === undefined || done % limits.reviewsPerClockRead !== 0) continue;
      if (done >= limits.reviewedRowsMax || isOver()) break;
    }
    return slot;
  }

  #review(slot: number, isInOrder = false): Ending {
    const { table } = this;
    const list = table.listOf(slot);
    if (list === GONE) return "gone";
    const ending = this.#options.endingAt(slot);
    if (list === RESTORED && ending !== "gone") return ending;
    let next: number;
    if (ending === "gone") {
      next = GONE;
    } else if (ending === "unfinished") {
      // A row whose own job was cancelled can still stand for an earlier job with its id.
      const isHolder = list !== DELAYED && table.read(slot, holdsIdAt);
      next = list === UNFINISHED || isHolder ? UNFINISHED : table.read(slot, openListOf);
    } else if (list > FOLLOWED) {
      const isSorted = list >= ENDED && (ending === "dead" || ending === "ended");
      next = isSorted ? this.#listOfEnded(slot, ending) : list;
    } else if (typeof ending !== "string") {
      next = list === LOADED ? table.read(slot, openListOf) : list;
    } else if (this.#noteEnd(slot, isInOrder) && list !== LOADED) {
      next = LATE;
    } else {
      next = this.#listAfterEnd(slot, ending);
    }
    if (next !== list) table.move(slot, next, Math.ceil(this.#options.deps.clock.now()));
    return ending === "unsure" && next === ENDED ? "ended" : ending;
  }

  /** No row may overtake those that wait to be sorted. */
  #listAfterEnd(slot: number, ending: Ending): number {
    const isSure = (ending === "dead" || ending === "ended") && this.table.sizeOf(UNSURE) === 0;
    return isSure ? this.#listOfEnded(slot, ending) : UNSURE;
  }

  /** A dead job keeps the row by which its id finds it. A row that only serves retries and receipts expires. */
  #listOfEnded(slot: number, ending: "dead" | "ended"): number {
    const { table } = this;
    if (ending === "ended") return ENDED;
    const isKept = table.read(slot, holdsIdAt) || isKeyedByPosition(table.read(slot, decodeRow));
    return isKept ? DEAD : ENDED;
  }

  /** Returns whether the job is late. */
  #noteEnd(slot: number, isInOrder: boolean): boolean {
    const { table } = this;
    const { holdsId, stage } = table.read(slot, decodeWhereabouts);
    // The other rows are written when their jobs end, or are not found by an id.
    if (!holdsId || stage !== "appended") return false;
    if (this.#isLate(slot)) return true;
    if (!isInOrder) return false;
    const block = this.#block;
    block.firstIndex = Math.min(block.firstIndex, table.read(slot, entryIndexAt));
    if (++block.count >= this.#options.rowsMax * limits.lateRowsFraction) {
      this.#lateBelowIndex = block.firstIndex;
      block.count = 0;
      block.firstIndex = Infinity;
    }
    return false;
  }

  #isLate(slot: number): boolean {
    return this.table.read(slot, entryIndexAt) < this.#lateBelowIndex;
  }

  async #sort(): Promise<void> {
    const { deps, endings, endingAt, exists, onChange } = this.#options;
    const { table } = this;
    let left = table.sizeOf(UNSURE);
    let isRead = false;
    if (deps.clock.monotonic() >= this.#nextReadAtMs) {
      isRead = (await endings.readLetters().catch(failureOf)) === true;
      if (!isRead) this.#nextReadAtMs = deps.clock.monotonic() + limits.letterReadPauseMs;
    }
    while (left > 0 && table.sizeOf(UNSURE) > 0 && exists()) {
      const isOver = this.#timeLimit();
      for (const slot of table.slotsOf(UNSURE, Math.min(left, limits.reviewedRowsMax))) {
        const found = endingAt(slot);
        // The letters that are still unread belong to later jobs. If the read has failed, any job may be dead.
        const isDead = found === "dead" || (found !== "ended" && !isRead);
        table.move(slot, this.#listOfEnded(slot, isDead ? "dead" : "ended"), table.sinceMs(slot));
        if (found === "unfinished" || found === "gone") detach(this.#review(slot));
        if (--left % limits.reviewsPerClockRead === 0 && isOver()) break;
      }
      onChange();
      if (left > 0) await nextTurn(deps);
    }
  }

  #sizeOf(list: number, other: number): number {
    return this.table.sizeOf(list) + this.table.sizeOf(other);
  }

  #timeLimit(): () => boolean {
    const { clock } = this.#options.deps;
    const endMs = clock.monotonic() + limits.reviewMsMax;
    return () => clock.monotonic() >= endMs;
  }
}

/** The list of a row whose job is not known to have ended. */
function openListOf(bytes: Uint8Array, at: number): number {
  const stage = stageAt(bytes, at);
  if (!holdsIdAt(bytes, at) || stage === "cancelled") return FOLLOWED;
  return stage === "delayed" ? DELAYED : UNFINISHED;
}
