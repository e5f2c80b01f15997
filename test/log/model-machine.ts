import assert from "node:assert/strict";
import { isDeepStrictEqual } from "node:util";
import { below, chance, ProglogError, seededRandom } from "../../src/base/index.ts";
import type { Random } from "../../src/base/index.ts";
import { ENTRY_TYPE } from "../../src/storage/log/index.ts";
import type { EntryType, HardState, Log, LogOptions } from "../../src/storage/log/index.ts";
import { FaultDisk } from "../../sim/disk/index.ts";
import type { CrashOptions, DiskCallKind, Injection } from "../../sim/disk/index.ts";
import { ManualClock } from "./manual-clock.ts";
import type { Candidate, State } from "./model.ts";
import { checkWhole, emptyState, endOf, firstOf, logStartOf, recognise, Sum } from "./model.ts";
import { checkTopics } from "./model-topics.ts";
import { openOn, prepare } from "./workload.ts";

/** The number of events of each kind in a run. A run without events proves nothing. */
export type Happened = Record<
  | "records"
  | "topicRecords"
  | "topicsDeleted"
  | "topicsTrimmed"
  | "kills"
  | "powerCuts"
  | "died"
  | "diskFull"
  | "cuts"
  | "resets"
  | "rolls"
  | "trims"
  | "rewrites"
  | "erased",
  number
>;

export const nothingHappened: Happened = {
  records: 0,
  topicRecords: 0,
  topicsDeleted: 0,
  topicsTrimmed: 0,
  kills: 0,
  powerCuts: 0,
  died: 0,
  diskFull: 0,
  cuts: 0,
  resets: 0,
  rolls: 0,
  trims: 0,
  rewrites: 0,
  erased: 0,
};

/**
 * A log on a faulty disk, on a machine that may stop at any disk call, and a model of the log's
 * expected content. Each operation changes both, and each start compares them.
 */
export class Machine {
  readonly happened: Happened = { ...nothingHappened };
  readonly random: Random;
  readonly clock = new ManualClock();
  /** False: the log acknowledges entries before the fsync. */
  readonly fsync: boolean;
  /** All entries that were appended and not truncated. */
  state: State = emptyState;
  /** The number of acknowledged entries, and the number that a power cut cannot remove. */
  acknowledged = 0;
  durable = 0;
  /** The new content while the log is being replaced. */
  replacement: State | undefined;
  /** The hard states that may be on the disk; the last is the newest. */
  hardStates: readonly HardState[] = [];
  commitIndex = 0;
  readonly #sum = new Sum();
  readonly #logOptions: Partial<LogOptions>;
  readonly #note: (what: string) => void;
  #disk: FaultDisk;
  #log: Log | undefined;
  #fault: Injection | undefined;
  /** Only a full disk that reports the error before an fsync may be survived. */
  #maySurvive = false;

  constructor(seed: number, fsync: boolean, note: (what: string) => void) {
    this.fsync = fsync;
    this.#note = note;
    this.random = seededRandom(seed);
    this.#disk = new FaultDisk({ random: seededRandom(seed + 1) });
    this.#logOptions = {
      clock: this.clock,
      random: seededRandom(seed + 2),
      state: this.#sum,
      fsync,
      segmentBytesMax: this.pick([300, 900, 2500, 100_000]),
      tailCacheBytesMax: this.pick([0, 500, 100_000]),
    };
  }

  async begin(): Promise<void> {
    await prepare(this.#disk);
    await this.open();
  }

  get log(): Log {
    assert.ok(this.#log !== undefined, "the log is open");
    return this.#log;
  }

  get disk(): FaultDisk {
    return this.#disk;
  }

  /** The entries that readers can rely on, without those that are still being written. */
  get known(): State {
    return firstOf(this.state, this.acknowledged);
  }

  pick<T>(from: readonly T[]): T {
    return from[below(this.random, from.length)] as T;
  }

  async check(): Promise<void> {
    await checkWhole(this.log, this.state, this.#sum, this.commitIndex);
    await checkTopics(this.log, this.state, this.commitIndex);
  }

  // --- operations --------------------------------------------------------------------------------

  /** Appends the next entry to the log. */
  take(type: EntryType, payload: Uint8Array, recordCount: number): void {
    const { log } = this;
    if (chance(this.random, 0.3)) this.clock.advance(below(this.random, 10));
    const entry = {
      index: log.lastIndex + 1,
      term: log.hardState.term,
      type,
      baseOffset: log.nextOffset,
      appendedAt: Math.max(this.clock.now(), log.lastAppendedAt),
      recordCount,
      payload,
    };
    log.append(entry);
    this.state = { ...this.state, entries: [...this.state.entries, entry] };
    this.happened.records += recordCount;
  }

  /** Waits until the log reports that all entries are durable, and updates the model. */
  async sync(): Promise<void> {
    const { log } = this;
    const { index } = endOf(this.state);
    const segments = log.entries.segmentCount;
    try {
      await log.sync();
    } catch (error) {
      if (error instanceof ProglogError && error.notAppended) this.#tookBack(log, index);
      throw error;
    }
    this.happened.rolls += Math.max(0, log.entries.segmentCount - segments);
    this.acknowledged = Math.max(this.acknowledged, index - this.state.beginning.firstIndex);
    if (this.fsync) this.durable = this.acknowledged;
  }

  /** Sets the model to this state, which is durable. */
  become(state: State): void {
    this.state = state;
    this.replacement = undefined;
    this.acknowledged = this.durable = state.entries.length;
  }

  #tookBack(log: Log, index: number): void {
    assert.ok(log.lastIndex < index - 1, "the rejected entry is not in the log");
    const kept = log.lastIndex - this.state.beginning.firstIndex + 1;
    assert.ok(kept >= this.acknowledged, "acknowledged entries are kept");
    this.state = firstOf(this.state, kept);
    this.acknowledged = kept;
    if (this.fsync) this.durable = kept;
    this.happened.diskFull++;
  }

  // --- starts ------------------------------------------------------------------------------------

  /** Starts the log, and compares its content with the model. */
  async open(): Promise<void> {
    const lowestBefore = this.#log?.records.lowestOffset ?? 0;
    const log = await openOn(this.#disk, this.#logOptions);
    this.#log = log;
    assert.deepEqual(log.repairs.recovery.damage, [], "no damage is reported");
    assert.equal(log.repairs.recovery.stateLost, false, "raft.state is intact");
    const candidates: Candidate[] = [{ state: this.state, floor: this.acknowledged }];
    if (this.replacement !== undefined) candidates.push({ state: this.replacement, floor: 0 });
    this.become(recognise(log, this.#sum, candidates));
    this.#checkHardState(log);
    this.#checkLowest(log, lowestBefore);
    assert.ok(log.commitIndex <= Math.max(this.commitIndex, log.lastIndex), "the commit index");
    await this.#commitLogStarts(log);
    await this.check();
  }

  #checkHardState(log: Log): void {
    const { hardStates } = this;
    const isSaved = hardStates.some((hard) => isDeepStrictEqual(hard, log.hardState));
    assert.ok(hardStates.length === 0 || isSaved, "term and vote are those that were saved");
    this.hardStates = [log.hardState];
  }

  #checkLowest(log: Log, before: number): void {
    const { beginning } = this.state;
    const lowest = Math.max(logStartOf(this.state).offset, beginning.nextOffset);
    if (this.fsync) {
      assert.equal(log.records.lowestOffset, lowest, "lowest offset");
    }
    // Segments may have been deleted for a decision that a power cut undid.
    else {
      assert.ok(
        log.records.lowestOffset >= lowest && log.records.lowestOffset <= Math.max(before, lowest),
      );
    }
  }

  /** Commits the remaining entries at least up to the last log start, as the only voter does. */
  async #commitLogStarts(log: Log): Promise<void> {
    const last = this.state.entries.findLast(({ type }) => type === ENTRY_TYPE.logStart);
    this.commitIndex = Math.min(Math.max(this.commitIndex, last?.index ?? 0), log.lastIndex);
    await log.startAsOf(Math.max(this.commitIndex, log.entries.firstIndex - 1));
    log.setCommitIndex(this.commitIndex);
  }

  // --- crashes -----------------------------------------------------------------------------------

  /**
   * Kills the process or cuts the power, then starts the log again. The start may be interrupted
   * too.
   */
  async crash(): Promise<void> {
    this.clearFault();
    this.#lose(chance(this.random, 0.4) ? "kill" : this.#crashOptions());
    for (let i = 0; i < 2 && chance(this.random, 0.25); i++) {
      const after = below(this.random, 25);
      this.#disk.stopAfter(after);
      await Promise.race([openOn(this.#disk, this.#logOptions), this.#disk.stopped]);
      this.#note(`again after ${after} calls of the start`);
      this.#lose(chance(this.random, 0.3) ? "kill" : this.#crashOptions());
    }
    await this.open();
  }

  #lose(how: "kill" | CrashOptions): void {
    this.#note(how === "kill" ? "kill" : JSON.stringify(how));
    if (how === "kill") {
      this.happened.kills++;
      this.#disk = this.#disk.kill(this.pick(["none", "all", "random"]));
    } else {
      this.happened.powerCuts++;
      this.#disk = this.#disk.crash(how);
      this.acknowledged = Math.min(this.acknowledged, this.durable);
    }
  }

  #crashOptions(): CrashOptions {
    const keep = this.pick(["none", "all", "random", "random", "torn"] as const);
    const directories = this.pick(["none", "all", "ordered", "random"] as const);
    switch (keep) {
      case "torn": {
        const tail = this.pick(["cut", "zeros", "junk"] as const);
        const at = below(this.random, this.#disk.medium.unsyncedBytes() + 1);
        return { keep, at, tail, directories };
      }
      case "random":
        return { keep, directories, blockBytes: this.pick([512, 4096] as const) };
      case "none":
      case "all":
        return { keep, directories };
    }
  }

  // --- faults ------------------------------------------------------------------------------------

  get hasFault(): boolean {
    return this.#fault !== undefined;
  }

  /** Makes the `nth` call of a kind fail. */
  plantFault(kind: DiskCallKind, nth: number, error: "EIO" | "ENOSPC", keep: number): void {
    this.clearFault();
    this.#maySurvive = error === "ENOSPC" && kind !== "sync";
    this.#fault = this.#disk.inject({ kind, nth }, { error, keep });
  }

  clearFault(): void {
    this.#fault?.remove();
    this.#fault = undefined;
  }

  /**
   * Checks the result of a fault: the log either survived a full disk, or has failed and needs a
   * new process.
   */
  async takeFailure(error: unknown): Promise<void> {
    const isOurs = this.#fault !== undefined && this.#fault.hits > 0;
    if (!isOurs || error instanceof assert.AssertionError) throw error;
    assert.ok(error instanceof ProglogError || isErrno(error), "the error has a type");
    this.#note(error instanceof ProglogError ? error.code : error.message);
    this.clearFault();
    if (error instanceof ProglogError && error.code === "RESOURCE_EXHAUSTED") {
      assert.ok(this.#maySurvive, "the log does not continue after a failed fsync");
      return;
    }
    this.happened.died++;
    this.#disk = this.#disk.clone();
    if (chance(this.random, 0.3)) this.#disk.medium.dropCaches();
    else if (chance(this.random, 0.5)) this.#lose(this.#crashOptions());
    await this.open();
  }
}

/** Runs the event loop until nothing happens without new input. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve));
}

function isErrno(error: unknown): error is NodeJS.ErrnoException {
  return error instanceof Error && typeof (error as NodeJS.ErrnoException).code === "string";
}
