import { assert, type Configuration } from "#base";
import type { Entry, HardState, InitialState, Snapshot, Storage } from "../index.ts";
import { limitBytes } from "../log/raft-log.ts";

export const NO_MEMBERS: Configuration = {
  voters: [],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
};

/** A replica's log in memory, for tests. Everything written is durable immediately. */
export class MemoryStorage implements Storage {
  hardState: HardState = { term: 0, vote: 0, commit: 0 };
  configuration: Configuration = NO_MEMBERS;
  configurationIndex = 0;
  /** The index and term of the entry that precedes `#entries`. Compaction and snapshot installation update it. */
  #before: { index: number; term: number } = { index: 0, term: 0 };
  #entries: Entry[] = [];
  #snapshot: Snapshot | undefined;

  initialState(): InitialState {
    const { hardState, configuration, configurationIndex } = this;
    return { hardState, configuration, configurationIndex };
  }

  firstIndex(): number {
    return this.#before.index + 1;
  }

  lastIndex(): number {
    return this.#before.index + this.#entries.length;
  }

  term(index: number): number | undefined {
    if (index === this.#before.index) return this.#before.term;
    return this.#entries[index - this.firstIndex()]?.term;
  }

  entries(
    low: number,
    high: number,
    bytesMax: number,
  ): readonly Entry[] | "compacted" | "unavailable" {
    if (low < this.firstIndex()) return "compacted";
    assert(high <= this.lastIndex() + 1, "the requested entries exist");
    const first = this.firstIndex();
    return limitBytes(this.#entries.slice(low - first, high - first), bytesMax);
  }

  snapshot(): Snapshot | undefined {
    return this.#snapshot;
  }

  setSnapshot(snapshot: Snapshot): void {
    this.#snapshot = snapshot;
  }

  append(entries: readonly Entry[]): void {
    const news = entries.filter(({ index }) => index >= this.firstIndex());
    const first = news[0];
    if (first === undefined) return;
    assert(first.index <= this.lastIndex() + 1, "entries follow without a gap");
    this.#entries = [...this.#entries.slice(0, first.index - this.firstIndex()), ...news];
  }

  /** Replaces the log with `snapshot`. Returns false instead if the current snapshot is at least as new. */
  install(snapshot: Snapshot): boolean {
    if (this.#snapshot !== undefined && snapshot.index <= this.#snapshot.index) return false;
    this.#snapshot = snapshot;
    this.#before = { index: snapshot.index, term: snapshot.term };
    this.#entries = [];
    this.configuration = snapshot.configuration;
    this.configurationIndex = snapshot.index;
    return true;
  }

  /** Removes everything up to `index`. Returns false if it was already removed. */
  compact(index: number): boolean {
    if (index <= this.#before.index) return false;
    const term = this.term(index);
    assert(term !== undefined, "the compacted entry exists");
    this.#entries = this.#entries.slice(index - this.#before.index);
    this.#before = { index, term };
    return true;
  }

  /** A copy of the log, for a restarted replica. */
  clone(): MemoryStorage {
    const copy = new MemoryStorage();
    copy.hardState = this.hardState;
    copy.configuration = this.configuration;
    copy.configurationIndex = this.configurationIndex;
    copy.#before = this.#before;
    copy.#entries = [...this.#entries];
    copy.#snapshot = this.#snapshot;
    return copy;
  }

  /** Loses the entries from `index`, like a damaged disk. */
  lose(index: number): void {
    this.#entries = this.#entries.slice(0, Math.max(0, index - this.firstIndex()));
  }
}
