import { problemOf, ProglogError } from "#base";
import type { Clock, Observer } from "#base";
import type { DamagedRange, Entry, EntrySource, InTurn } from "#storage/log";
import type { FetchedEntries, FetchEntries, PeerMessage, ReplicaId } from "#cluster/raft";
import { checkReceived } from "./consensus/entry-checks.ts";
import type { Peers, ReplicaLog } from "./dependencies.ts";
import * as limits from "./limits.ts";

export interface RepairDeps {
  readonly log: ReplicaLog;
  readonly name: string;
  readonly replicaId: ReplicaId;
  readonly peers: Peers;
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
}

interface Asked {
  readonly request: number;
  readonly resolve: (entries: readonly Entry[]) => void;
}

/**
 * Restores a damaged log with entries from other replicas. A damaged segment is rebuilt in a second
 * file from entries that another replica has committed. If the damage is in the active segment,
 * appends wait until it is repaired, because the state after it (producers, configuration) is
 * unknown.
 */
export class Repair {
  readonly #deps: RepairDeps;
  #asked: Asked | undefined;
  #requests = 0;
  #cancel: (() => void) | undefined;
  #closed = false;
  #repairing: Promise<void> | undefined;
  /** Failed attempts for the damage at `fromIndex`. Each attempt uses the next source. */
  #failed = { fromIndex: 0, attempts: 0 };

  constructor(deps: RepairDeps) {
    this.#deps = deps;
  }

  /** Whether appends must wait: committed entries of the active segment are damaged. */
  get holdsAppends(): boolean {
    const { log, commitIndex } = this.#deps;
    return log.tailDamage.some(({ fromIndex }) => fromIndex <= commitIndex());
  }

  /** Whether committed entries are damaged. The leader's entries replace damage above the commit index. */
  isNeeded(): boolean {
    const [first] = this.#deps.log.damage;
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
    const { damage, hiddenDamage } = this.#deps.log;
    if (this.isNeeded()) return damage[0];
    return damage.length === 0 ? hiddenDamage[0] : undefined;
  }

  /** Starts periodic repair attempts. */
  start(): void {
    if (this.#closed || this.#cancel !== undefined || this.#repairing !== undefined) return;
    this.#cancel = this.#deps.clock.after(limits.repairRetryMs, () => {
      this.#cancel = undefined;
      this.#repairing = this.#pass().finally(() => {
        this.#repairing = undefined;
        this.start();
      });
    });
  }

  async close(): Promise<void> {
    this.#closed = true;
    this.#cancel?.();
    this.#asked?.resolve([]);
    await this.#repairing;
  }

  take(message: PeerMessage): void {
    if (message.kind === "fetchEntries") void this.#answer(message);
    else if (message.kind === "fetchedEntries") this.#received(message);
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
      await log.repair(source, keepIndex(), inTurn);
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

  #fetch(fromIndex: number, toIndex: number): Promise<readonly Entry[]> {
    const { peers, name: log, replicaId: from, clock } = this.#deps;
    const all = this.#sources();
    const to = all[this.#failures % Math.max(all.length, 1)];
    if (to === undefined || this.#closed) return Promise.resolve([]);
    if (typeof to === "function") return this.#untilClosed(to(fromIndex, toIndex));
    const request = ++this.#requests;
    return new Promise((resolve) => {
      const end = (entries: readonly Entry[]): void => {
        cancel();
        this.#asked = undefined;
        resolve(entries);
      };
      const cancel = clock.after(this.#timeoutMs(), () => end([]));
      this.#asked = { request, resolve: end };
      peers.send({ kind: "fetchEntries", log, from, to, request, fromIndex, toIndex });
    });
  }

  /** A large entry must have the time to arrive over a slow link. */
  #timeoutMs(): number {
    const { damage, hiddenDamage } = this.#deps.log;
    let bytes = 0;
    for (const range of [...damage, ...hiddenDamage]) bytes += range.endPosition - range.position;
    const seconds = Math.min(bytes, limits.largeEntryBytesMax) / limits.repairBytesPerSecondMin;
    return limits.repairTimeoutMs + 1_000 * Math.max(0, Math.floor(seconds));
  }

  /** The last source has its own timeouts, but must not delay `close`. */
  #untilClosed(entries: Promise<readonly Entry[]>): Promise<readonly Entry[]> {
    return new Promise((resolve, reject) => {
      // No answer of a replica has this number.
      this.#asked = { request: -1, resolve };
      entries.then(resolve, reject);
    });
  }

  #received({ request, entries }: FetchedEntries): void {
    if (this.#asked?.request !== request) return;
    try {
      checkReceived(entries, undefined);
      this.#asked.resolve(entries);
    } catch (error) {
      if (!(error instanceof ProglogError)) throw error;
      this.#asked.resolve([]);
    }
  }

  /** Returns only committed entries, read from disk with verified checksums. */
  async #answer({ from: to, to: from, request, fromIndex, toIndex }: FetchEntries): Promise<void> {
    const { log, name, peers, commitIndex } = this.#deps;
    const last = Math.min(toIndex, commitIndex());
    let entries: readonly Entry[] = [];
    if (fromIndex >= log.firstIndex && fromIndex <= last) {
      const options = { maxBytes: limits.raftMessageBytesMax, toIndex: last };
      entries = await log.readEntries(fromIndex, options).catch((error: unknown) => {
        if (error instanceof ProglogError) return [];
        throw error;
      });
    }
    if (this.#closed) return;
    peers.send({ kind: "fetchedEntries", log: name, from, to, request, entries });
  }
}
