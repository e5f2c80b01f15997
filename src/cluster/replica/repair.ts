import { BackgroundLoop, problemOf, ProglogError } from "#base";
import type { Clock, Observer } from "#base";
import type { DamagedRange, Entry, EntrySource, InTurn } from "#storage/log";
import type { ReplicaId } from "#cluster/raft";
import type { ReplicaLog } from "./dependencies.ts";
import * as limits from "./limits.ts";
import type { PeerEntries } from "./peer-entries.ts";

export interface RepairDeps {
  readonly log: ReplicaLog;
  readonly peerEntries: Pick<PeerEntries, "ask">;
  readonly clock: Clock;
  readonly observer: Observer;
  readonly commitIndex: () => number;
  /** Replicas that may have the missing entries, the leader first. */
  readonly sources: () => readonly ReplicaId[];
  /** Used after them. */
  readonly lastSource: EntrySource | undefined;
  /** Damaged entries above this index may be truncated, because the core does not count them. */
  readonly keepIndex: () => number;
  /** Runs work on the log's files while nothing is appended. */
  readonly inTurn: InTurn;
  /** Called when everything that can be repaired is repaired. */
  readonly onRepaired: () => void;
  readonly onFailed: (error: ProglogError) => void;
  /** Called after each pass, whatever its result. */
  readonly onTried: () => void;
}

/**
 * Restores a damaged log with entries from other replicas. A damaged segment is rebuilt in a second
 * file from entries that another replica has committed. If the damage is in the active segment,
 * appends wait until it is repaired, because the state after it (producers, configuration) is
 * unknown.
 */
export class Repair {
  readonly #deps: RepairDeps;
  readonly #loop: BackgroundLoop;
  #endFetch: ((entries: readonly Entry[]) => void) | undefined;
  /** Failed attempts for the damage at `fromIndex`. Each attempt uses the next source. */
  #failed = { fromIndex: 0, attempts: 0 };
  /** The start has skipped committed entries of the active segment, and a source may still have them. */
  #awaitsTail: boolean;

  constructor(deps: RepairDeps) {
    this.#deps = deps;
    const step = (): Promise<number> => this.#step();
    this.#loop = new BackgroundLoop({ name: "replica.repair", clock: deps.clock, step });
    const { isIncomplete } = deps.log.committedTopics.table;
    this.#awaitsTail = isIncomplete && this.holdsAppends && this.hasUntriedSources;
  }

  /**
   * Whether the committed topics lack damaged entries that can come back. A sole voter waits only until it has asked
   * its archive, and then continues with what it has.
   */
  get lacksTopics(): boolean {
    return this.#awaitsTail || this.#deps.log.committedTopics.lacksEntries;
  }

  /** Whether appends must wait: committed entries of the active segment are damaged. */
  get holdsAppends(): boolean {
    const { log, commitIndex } = this.#deps;
    return log.repairs.tailDamage.some(({ fromIndex }) => fromIndex <= commitIndex());
  }

  /** Whether committed entries are damaged. The leader's entries replace damage above the commit index. */
  isNeeded(): boolean {
    const [first] = this.#deps.log.repairs.damage;
    return first !== undefined && first.fromIndex <= this.#deps.commitIndex();
  }

  /**
   * Whether another replica may still have the damaged entries: not every source has failed twice.
   */
  get hasUntriedSources(): boolean {
    return this.#failures < this.#sources().length * 2;
  }

  #sources(): readonly (ReplicaId | EntrySource)[] {
    const { sources, lastSource } = this.#deps;
    return lastSource === undefined ? sources() : [...sources(), lastSource];
  }

  get #failures(): number {
    return this.#failed.fromIndex === this.#next()?.fromIndex ? this.#failed.attempts : 0;
  }

  /** The next range to repair. Damage that only a new server would need comes last. */
  #next(): DamagedRange | undefined {
    const { damage, hiddenDamage } = this.#deps.log.repairs;
    if (this.isNeeded()) return damage[0];
    return damage.length === 0 ? hiddenDamage[0] : undefined;
  }

  /** Starts periodic repair attempts. */
  start(): void {
    this.#loop.start(limits.repairRetryMs);
  }

  close(): Promise<void> {
    this.#endFetch?.([]);
    return this.#loop.close();
  }

  async #step(): Promise<number> {
    await this.#pass();
    this.#awaitsTail &&= this.holdsAppends && this.hasUntriedSources;
    this.#deps.onTried();
    return limits.repairRetryMs;
  }

  async #pass(): Promise<void> {
    const { log, keepIndex, inTurn, observer, onRepaired, onFailed } = this.#deps;
    // A marker may have replaced the damaged entries.
    if (!this.isNeeded()) onRepaired();
    const next = this.#next();
    if (next === undefined || this.#sources().length === 0) return;
    const source = (from: number, to: number): Promise<readonly Entry[]> => this.#fetch(from, to);
    try {
      await this.#checkHeld(next);
      await log.repairs.run(source, keepIndex(), inTurn);
      this.#failed = { fromIndex: 0, attempts: 0 };
      observer.count("log_segments_mended_total");
      observer.log("info", "replica.segment-mended");
      if (!this.isNeeded()) onRepaired();
    } catch (caught) {
      // The segment may also have been truncated or replaced meanwhile; then there is nothing to
      // repair.
      const error = problemOf(caught);
      const isNew = this.hasUntriedSources;
      this.#failed = { fromIndex: next.fromIndex, attempts: this.#failures + 1 };
      if (error.code === "STORAGE_FAILED") onFailed(error);
      else if (isNew) observer.log("warn", "replica.repair-failed", { reason: error.message });
    }
  }

  /** Requests one entry first, so that the segment is copied only if a source has it. */
  async #checkHeld({ fromIndex }: DamagedRange): Promise<void> {
    if ((await this.#fetch(fromIndex, fromIndex)).length > 0) return;
    throw new ProglogError(
      "DATA_LOSS",
      `entry ${fromIndex} is damaged, and the other copy did not return it`,
    );
  }

  /** A source has its own timeouts, but must not delay `close`. */
  #fetch(fromIndex: number, toIndex: number): Promise<readonly Entry[]> {
    const { log, peerEntries } = this.#deps;
    const all = this.#sources();
    const to = all[this.#failures % Math.max(all.length, 1)];
    if (to === undefined || this.#loop.signal.aborted) return Promise.resolve([]);
    let bytes = 0;
    for (const range of [...log.repairs.damage, ...log.repairs.hiddenDamage])
      bytes += range.endPosition - range.position;
    const answer =
      typeof to === "function"
        ? to(fromIndex, toIndex)
        : peerEntries.ask(to, fromIndex, toIndex, bytes);
    return new Promise((resolve, reject) => {
      this.#endFetch = resolve;
      answer.then((entries) => resolve(entries ?? []), reject);
    });
  }
}
