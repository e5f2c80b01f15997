import { below, type Configuration, type Random } from "../../src/base/index.ts";
import type {
  Entry,
  HardState,
  InitialState,
  Snapshot,
  Storage,
} from "../../src/cluster/raft/index.ts";
import type { LogFacts } from "../checkers/index.ts";

/** What must become durable together, as the core requests it. */
export interface StorageTask {
  /** False: only a newer commit index, which may be lost. */
  readonly mustSync?: boolean;
  readonly hardState: HardState | undefined;
  readonly entries: readonly Entry[];
  readonly snapshot: Snapshot | undefined;
}

const NO_MEMBERS: Configuration = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

/** The contents of a disk. */
interface Disk {
  hardState: HardState;
  configuration: Configuration;
  configurationIndex: number;
  snapshot: Snapshot | undefined;
  /** The last entry that was removed from the front. */
  prefixIndex: number;
  prefixTerm: number;
  entries: Entry[];
}

/**
 * The disk of a core without the code of the log: a durable state, and the written tasks that are
 * not durable yet. A crash keeps some of the tasks, and possibly a part of the next one.
 */
export class SimulatedStorage implements Storage {
  /** The log may have lost acknowledged entries; survives restarts, like a marker file. */
  damaged = false;
  #disk: Disk;
  #pending: StorageTask[] = [];
  /** Created once, because the checkers request facts after every event. */
  readonly #termAt = (index: number): number | undefined => this.term(index);

  /**
   * The disk at the start of a cluster: the first entry is replaced by a snapshot with the
   * configuration, so that a replica that is added later needs the snapshot. Without a
   * configuration, the disk is empty.
   */
  constructor(configuration: Configuration | undefined) {
    const index = configuration === undefined ? 0 : 1;
    const snapshot = configuration && { index, term: 1, configuration, data: [] };
    this.#disk = {
      hardState: { term: index, vote: 0, commit: index },
      configuration: configuration ?? NO_MEMBERS,
      configurationIndex: index,
      snapshot,
      prefixIndex: index,
      prefixTerm: index,
      entries: [],
    };
  }

  initialState(): InitialState {
    const { hardState, configuration, configurationIndex } = this.#disk;
    // The stored commit index may exceed the end of a damaged log; a snapshot contains only
    // committed entries.
    const known = Math.max(hardState.commit, this.#disk.snapshot?.index ?? 0);
    const commit = Math.min(known, this.lastIndex());
    return { hardState: { ...hardState, commit }, configuration, configurationIndex };
  }

  firstIndex(): number {
    return this.#disk.prefixIndex + 1;
  }

  lastIndex(): number {
    return this.#disk.prefixIndex + this.#disk.entries.length;
  }

  term(index: number): number | undefined {
    const { prefixIndex, prefixTerm, entries } = this.#disk;
    return index === prefixIndex ? prefixTerm : entries[index - prefixIndex - 1]?.term;
  }

  entries(low: number, high: number, bytesMax: number): readonly Entry[] | "compacted" {
    const { prefixIndex, entries } = this.#disk;
    if (low <= prefixIndex) return "compacted";
    const found: Entry[] = [];
    let bytes = 0;
    for (let at = low - prefixIndex - 1; at < high - prefixIndex - 1; at++) {
      const entry = entries[at];
      if (entry === undefined) break;
      bytes += entry.payload.length;
      if (found.length > 0 && bytes > bytesMax) break;
      found.push(entry);
    }
    return found;
  }

  /** All entries from `index` on, pending writes included. */
  entriesFrom(index: number): readonly Entry[] {
    const all = [...this.#disk.entries, ...this.#pending.flatMap(({ entries }) => entries)];
    return all.filter((entry) => entry.index >= index);
  }

  snapshot(): Snapshot | undefined {
    return this.#disk.snapshot;
  }

  /** The facts about the durable log. */
  get facts(): LogFacts {
    const lastIndex = this.lastIndex();
    const termAt = this.#termAt;
    return { firstIndex: this.firstIndex(), lastIndex, durableIndex: lastIndex, termAt };
  }

  /** The same, without entries that pending tasks will replace: those are from an older leader. */
  get factsToStay(): LogFacts {
    let durableIndex = this.lastIndex();
    for (const { entries, snapshot } of this.#pending) {
      const first = entries[0]?.index;
      if (first !== undefined) durableIndex = Math.min(durableIndex, first - 1);
      if (snapshot !== undefined) durableIndex = Math.min(durableIndex, snapshot.index);
    }
    return { ...this.facts, durableIndex };
  }

  /** Written, but not durable. */
  write(task: StorageTask): void {
    this.#pending.push(task);
  }

  /** Makes the oldest task durable; returns the index from which entries were truncated, if any. */
  complete(task: StorageTask): number | undefined {
    if (this.#pending[0] !== task) throw new Error("storage tasks must complete in order");
    this.#pending.shift();
    return apply(this.#disk, task, Infinity);
  }

  /** Stores a configuration that is about to be applied; it is durable at once. */
  keepConfiguration(entry: Entry, configuration: Configuration): void {
    this.#disk.configuration = configuration;
    this.#disk.configurationIndex = entry.index;
  }

  /** Removes the entries before `keepFrom`; the snapshot replaces those up to its index. */
  compact(snapshot: Snapshot, keepFrom: number): void {
    const disk = this.#disk;
    disk.snapshot = snapshot;
    const gone = Math.min(keepFrom - 1, snapshot.index) - disk.prefixIndex;
    if (gone <= 0) return;
    const last = disk.entries[gone - 1];
    if (last === undefined) return;
    disk.entries = disk.entries.slice(gone);
    disk.prefixIndex = last.index;
    disk.prefixTerm = last.term;
  }

  /** The process has ended: a part of what was not durable survives. */
  crash(random: Random): void {
    const kept = below(random, this.#pending.length + 1);
    this.#pending.slice(0, kept).forEach((task) => apply(this.#disk, task, Infinity));
    const torn = this.#pending[kept];
    if (torn !== undefined) apply(this.#disk, torn, below(random, torn.entries.length + 1));
    this.#pending = [];
  }

  /** Damage for a scenario: removes the entries from `index` on. */
  cut(index: number): void {
    const disk = this.#disk;
    disk.entries.length = Math.min(disk.entries.length, index - disk.prefixIndex - 1);
    const last = disk.prefixIndex + disk.entries.length;
    disk.hardState = { ...disk.hardState, commit: Math.min(disk.hardState.commit, last) };
  }

  /** Damage for a scenario: removes the term and the vote. */
  forgetVote(): void {
    this.#disk.hardState = { term: 0, vote: 0, commit: this.#disk.hardState.commit };
  }

  /** Random damage: the end of the log is unreadable, and possibly the vote too. */
  damage(random: Random): void {
    this.damaged = true;
    const disk = this.#disk;
    const whole = Math.max(0, (disk.snapshot?.index ?? 0) - disk.prefixIndex);
    disk.entries.length = whole + below(random, disk.entries.length - whole + 1);
    if (below(random, 2) === 0) disk.hardState = { term: 0, vote: 0, commit: 0 };
    const last = disk.prefixIndex + disk.entries.length;
    disk.hardState = { ...disk.hardState, commit: Math.min(disk.hardState.commit, last) };
  }
}

/** Writes the vote before the entries, so that a torn task includes the vote. */
function apply(disk: Disk, task: StorageTask, entriesMax: number): number | undefined {
  const { hardState, mustSync = true } = task;
  // A power failure loses what need not be synced; a lost commit index is harmless.
  if (hardState !== undefined && (mustSync || task.snapshot !== undefined)) {
    disk.hardState = hardState;
  } else if (hardState !== undefined) {
    disk.hardState = { ...disk.hardState, commit: hardState.commit };
  }
  const { snapshot } = task;
  if (snapshot !== undefined) {
    disk.snapshot = snapshot;
    disk.prefixIndex = snapshot.index;
    disk.prefixTerm = snapshot.term;
    disk.configuration = snapshot.configuration;
    disk.configurationIndex = snapshot.index;
    disk.entries = [];
  }
  const entries = task.entries.slice(0, entriesMax);
  const first = entries[0];
  if (first === undefined) return undefined;
  const at = first.index - disk.prefixIndex - 1;
  const cut = at < disk.entries.length ? first.index : undefined;
  disk.entries.length = Math.min(disk.entries.length, at);
  disk.entries.push(...entries);
  return cut;
}
