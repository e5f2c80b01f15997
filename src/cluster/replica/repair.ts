/**
 * The repair of a replica whose disk has damaged entries. This file decides when to repair and which
 * copy to ask, and what the replica must not do meanwhile. Three other files do the rest:
 *
 *     peer-entries.ts                  gets the entries from another replica
 *     storage/log/repair/repair.ts   writes a second file for the segment, and renames it
 *     cluster/raft/damage.ts           gives a damaged replica its vote back (the _cure_)
 *
 * ## States
 *
 * ```text
 *               a read or the scrub finds damage
 *     whole ───────────────────────────────────────► repairing, with its vote
 *      ▲ │  ◄───────────────────────────────────────
 *      │ │      the segment is replaced
 *      │ │
 *      │ │ a start finds damage, and stores `damaged` in `raft.state`
 *      │ ▼
 *      │ damaged ──► repaired, not cured ──┐    repaired: no committed entry is damaged
 *      │    └──────► cured, not repaired ──┤    cured: it has received an entry that the other
 *      │                                   │           voters committed after its last restart
 *      └── both: `damaged` is cleared ◄────┘
 * ```
 *
 * A running replica keeps its vote, because it still knows its term, its vote and its last entry. After a restart, it
 * cannot know whether the damage has destroyed some of that state too (`openStorage`). A sole voter is never marked
 * `damaged`, because clearing the flag requires another server as leader. It repairs from its archive, if any.
 *
 * In every state, an _attempt_ runs `repairRetryMs` after the previous one, and repairs at most one segment from one
 * _source_. After a failure, the next source is used: the leader, the other voters, the archive, and then the leader
 * again. Attempts continue indefinitely, because a source can come back. But once each source has failed twice, reads
 * of the range fail with `DATA_LOSS` in place of `UNAVAILABLE`.
 *
 * Each damaged segment counts its own failures. The oldest segment with untried sources is repaired first. If there is
 * none, the segments take turns, so an unrepairable segment delays the others only briefly.
 *
 * ## Entries that the others no longer have
 *
 * A source may have deleted the entries, or merged their segment, in which case it responds with skip entries. What the
 * replica does then depends on the damaged segment:
 *
 * - The segment is sealed and applied: the replica stores the skip entries in place of the damaged ones. Entries that
 *   the source has deleted are below the log start, so no client reads them. They stay damaged until their segment is
 *   deleted, and the entries after them are repaired.
 * - The segment is active, and the log's state includes the damaged entries: the replica seals the segment, which lets
 *   appends continue, and then proceeds as above.
 * - The damaged entries are not applied, or the log's state was built without them: the replica _gives up_, which means
 *   that it truncates its log at the damage and marks itself `damaged`. It then catches up like any follower, with
 *   sparse snapshots or a prefix marker.
 *
 * The replica gives up only if the leader has responded twice that it no longer has the range, no entry was applied in
 * between, and no earlier damaged range explains the stall. By then every other source has been asked, so waiting would
 * not help. Truncating is safe, because the leader has all committed entries that the replica drops.
 *
 * ## Invariants
 *
 * - **Only committed entries are copied.** A source returns nothing above its commit index, and Raft
 *   gives all replicas the same committed entry at an index. So any voter will do, without a leader or
 *   a comparison of terms. Damage that begins above this replica's commit index starts no attempt
 *   (`isNeeded`): those entries may never be committed, and a damaged replica gets the leader's instead.
 * - **A damaged replica's votes and acknowledgements do not count until it is both repaired and cured.** The repair
 *   restores only the entries that the replica knows to be committed. The replica may also have lost its vote, or
 *   entries that it acknowledged without learning of their commit; only the cure makes up for those. The `damaged` flag
 *   is stored before the first attempt, because a restart after the repair would find no sign of the damage.
 * - **A follower appends nothing after committed damage in its active segment** (`holdsAppends`). Startup has computed
 *   the producers and topics without the damaged entries. A new segment would store that state in its side file, and
 *   later starts would begin there. `Consensus` drops the leader's appends meanwhile, and the leader sends them again.
 * - **Read barriers wait while the topic table is incomplete** (`lacksTopics`). A damaged, unapplied entry may
 *   have deleted a topic or erased a record, and a read would return the deleted data without any error.
 *
 * ## A worked failure
 *
 * The voters are a, b and c. The leader a has the entries up to 150. The active segment of c has 101 to 140, and its
 * commit index is 130. A power failure on c destroys entries 117 and 118.
 *
 * 1. On restart, c finds the damage and stores `damaged`. `holdsAppends` and `lacksTopics` are true, so c is not ready,
 *    and rejects reads.
 * 2. c responds to a heartbeat as a damaged replica. a appends the empty entry 151, and commits it with b alone. c
 *    drops the appends with 141 to 151.
 * 3. The first attempt asks a for entry 117. It is damaged there too, so a responds with no entries. c has written
 *    nothing, and logs `replica.repair-failed`.
 * 4. 500 ms later, the second attempt gets 117 and 118 from b, and the log replaces the segment. c is
 *    repaired, but not cured.
 * 5. c loses power again. Startup finds no damage, but `damaged` is still stored. So c does not vote, and counts as
 *    repaired immediately.
 * 6. a sees that c has started again, and appends and commits the empty entry 152. c receives 141 to
 *    152 with that commit index, and is cured. It clears `damaged`, and votes again.
 *
 * ## After a crash
 *
 * Only the flag and the segment are durable. The known damage and the failed attempts are in memory, so a restarted
 * replica begins with the first source again.
 *
 * - A running replica has found damage, and not replaced the segment. No flag is stored. The next start
 *   scans the active segment: damage there now makes the replica `damaged`. Damage in an older segment
 *   stays unknown until a read or the scrub meets it again.
 * - Startup has found damage, and not stored the flag. It has sent nothing, and the next start finds the same damage.
 * - The flag is stored, and the segment is not replaced. The replica is damaged, and the repair begins again. Startup
 *   deletes a partial copy.
 * - The segment is replaced, and the flag is not cleared. The replica is damaged, and needs only a cure.
 *   A cure from before the crash does not count, because it was only in memory.
 * - The flag is stored, and the log is not yet fully truncated at the damage. If the truncation has begun, startup
 *   completes it. Otherwise the repair begins again.
 * - The flag is cleared. The replica is whole.
 */
import { BackgroundLoop, problemOf, ProglogError } from "#base";
import type { Clock, Observer } from "#base";
import { isSkip } from "#storage/log";
import type { DamagedRange, Entry, EntrySource, Exclusively, Log } from "#storage/log";
import type { ReplicaId } from "#cluster/raft";
import * as limits from "./limits.ts";
import { DELETED, type PeerEntries } from "./peer-entries.ts";

export interface RepairDeps {
  readonly log: Log;
  readonly peerEntries: Pick<PeerEntries, "ask">;
  readonly clock: Clock;
  readonly observer: Observer;
  /** The last index that this replica knows to be committed, even if it cannot apply it. */
  readonly commitIndex: () => number;
  /** Replicas that may have the missing entries, the leader first. */
  readonly sources: () => readonly ReplicaId[];
  /** 0 if no leader is known. */
  readonly leader: () => ReplicaId;
  /** See `Consensus.giveUpFrom`. */
  readonly giveUpFrom: (index: number) => Promise<void>;
  /** The archive, if there is one. It is asked after the replicas in `sources`. */
  readonly lastSource: EntrySource | undefined;
  /**
   * The last index that a repair must preserve. If the active segment has damage above this index, the repair may
   * truncate the segment there. Truncating is safe only on a replica marked `damaged`, because its Raft core already
   * treats those entries as absent (`visibleEnd`).
   */
  readonly keepIndex: () => number;
  /** Runs a function that modifies the log's files, and blocks appends until the function has finished. */
  readonly exclusively: Exclusively;
  /** Called after a repair leaves no committed entry damaged, and by each attempt that finds none damaged. */
  readonly onRepaired: () => void;
  /** Called if the local disk has failed. No further repair attempt can succeed after that. */
  readonly onFailed: (error: ProglogError) => void;
  /** Called after each attempt, because `lacksTopics` may have changed. */
  readonly onTried: () => void;
}

/** The history of failed repair attempts for one range. */
interface Failures {
  /** The number of failed attempts. Modulo the number of sources, it selects the source for the next attempt. */
  count: number;
  /**
   * This replica's applied index when the leader last responded that it no longer has the entries. If the index is
   * unchanged at the next such response, the replica is stuck, and truncates its log at the damage.
   */
  stuckAtIndex?: number | undefined;
}

/**
 * Restores damaged entries from other replicas or the archive. It also tells the replica whether appends
 * (`holdsAppends`) and reads (`lacksTopics`) must wait for the repair.
 */
export class Repair {
  readonly #deps: RepairDeps;
  readonly #loop: BackgroundLoop;
  /** Lets `close` end the wait for a source. */
  #endFetch: ((entries: readonly Entry[]) => void) | undefined;
  /** Keyed by the first index of the damaged range, least recently tried first. */
  readonly #failures = new Map<number, Failures>();
  /** Set to the current attempt's source if its response shows that it has merged or deleted the requested entries. */
  #lacking: ReplicaId | EntrySource | undefined;
  /**
   * True if startup built the topic table without some damaged, committed entries of the active segment, and a repair
   * source may still have them. It never becomes true after startup, because damage found later affects only entries
   * that were already applied to the topic table.
   */
  #awaitsSkippedEntries: boolean;

  constructor(deps: RepairDeps) {
    this.#deps = deps;
    const step = (): Promise<number> => this.#step();
    this.#loop = new BackgroundLoop({ name: "replica.repair", clock: deps.clock, step });
    const { isIncomplete } = deps.log.committedTopics.table;
    this.#awaitsSkippedEntries = isIncomplete && this.holdsAppends && this.hasUntriedSources;
  }

  /**
   * Whether the committed topic table may be wrong, because damaged entries were skipped when it was built, and a
   * repair may still restore them. A sole voter can restore entries only from its archive. After two failed attempts,
   * the sole voter uses the table as it is.
   */
  get lacksTopics(): boolean {
    return this.#awaitsSkippedEntries || this.#deps.log.committedTopics.lacksEntries;
  }

  /** Whether appends must wait: committed entries of the active segment are damaged. */
  get holdsAppends(): boolean {
    const { log, commitIndex } = this.#deps;
    return log.repairs.tailDamage.some(({ fromIndex }) => fromIndex <= commitIndex());
  }

  /**
   * Whether any committed entry is damaged. Damaged entries above the commit index need no repair, because normal
   * replication from the leader replaces them.
   */
  isNeeded(): boolean {
    const [first] = this.#deps.log.repairs.damage;
    return first !== undefined && first.fromIndex <= this.#deps.commitIndex();
  }

  /**
   * Whether a repair may still succeed for a damaged range of entries that readers need. A range counts as repairable
   * until each source (the other voters and the archive) has failed twice to supply it.
   */
  get hasUntriedSources(): boolean {
    const visible = new Set(this.#deps.log.repairs.damage);
    const ranges = this.#targets().filter((range) => visible.has(range));
    if (ranges.length === 0) return this.#sources().length > 0;
    return ranges.some((range) => this.#isUntried(range));
  }

  #isUntried({ fromIndex }: DamagedRange): boolean {
    return (this.#failures.get(fromIndex)?.count ?? 0) < this.#sources().length * 2;
  }

  #sources(): readonly (ReplicaId | EntrySource)[] {
    const { sources, lastSource } = this.#deps;
    return lastSource === undefined ? sources() : [...sources(), lastSource];
  }

  #targets(): readonly DamagedRange[] {
    const { log, commitIndex } = this.#deps;
    return log.repairs.targets.filter(({ fromIndex }) => fromIndex <= commitIndex());
  }

  /** Picks the next range to repair, and discards the failure counts of ranges that no longer need repair. */
  #nextTarget(): DamagedRange | undefined {
    const targets = this.#targets();
    const indexes = new Set(targets.map(({ fromIndex }) => fromIndex));
    for (const index of this.#failures.keys()) {
      if (!indexes.has(index)) this.#failures.delete(index);
    }
    const [longestWaiting] = this.#failures.keys();
    return (
      targets.find((range) => this.#isUntried(range)) ??
      targets.find(({ fromIndex }) => fromIndex === longestWaiting)
    );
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
    await this.#attempt();
    this.#awaitsSkippedEntries &&= this.holdsAppends && this.hasUntriedSources;
    this.#deps.onTried();
    return limits.repairRetryMs;
  }

  async #attempt(): Promise<void> {
    const { log, keepIndex, exclusively, observer, onRepaired, onFailed } = this.#deps;
    // The damage can end without a repair: if the leader has deleted the entries that this replica
    // needs, its prefix marker replaces the whole log.
    if (!this.isNeeded()) onRepaired();
    const next = this.#nextTarget();
    const sources = this.#sources();
    if (next === undefined || sources.length === 0) return;
    const { fromIndex } = next;
    const failures = this.#failures.get(fromIndex) ?? { count: 0 };
    const source: EntrySource = (from, to) =>
      this.#fetch(sources[failures.count % sources.length], from, to);
    this.#lacking = undefined;
    try {
      await this.#checkSourceHas(next, source);
      if (!(await log.repairs.run(source, keepIndex(), exclusively, fromIndex))) return;
      this.#failures.delete(fromIndex);
      // A follower must now reload its cached entry terms, which happens at the end of each `exclusively` call. The
      // repair of a sealed segment does not trigger that reload, so call `exclusively` with a no-op.
      await exclusively(() => Promise.resolve());
      observer.count("log_segments_mended_total");
      observer.log("info", "replica.segment-mended");
      if (!this.isNeeded()) onRepaired();
    } catch (caught) {
      // Count every error as a failed attempt, even if the cause is that the segment was truncated or replaced during
      // the repair. If the damage now starts at a different index, `#nextTarget` discards the count.
      const error = problemOf(caught);
      // Stop logging once every source has failed twice. An unrepairable range would otherwise cause two warnings per
      // second, forever.
      const isLogged = this.#isUntried(next);
      failures.count += 1;
      this.#failures.delete(fromIndex);
      this.#failures.set(fromIndex, failures);
      if (error.code === "STORAGE_FAILED") onFailed(error);
      else if (isLogged) observer.log("warn", "replica.repair-failed", { reason: error.message });
      if (error.code === "DATA_LOSS") await this.#doWithout(next, failures);
    }
  }

  /**
   * Handles an attempt that failed because the source has merged or deleted the entries. See "Entries that the others
   * no longer have" at the top of this file.
   */
  async #doWithout(range: DamagedRange, failures: Failures): Promise<void> {
    const { log, leader, giveUpFrom, observer } = this.#deps;
    const { fromIndex } = range;
    const targets = this.#targets();
    if (this.#lacking === undefined || !targets.some((each) => each.fromIndex === fromIndex)) {
      return;
    }
    const awaited = log.repairs.awaitedForSkips(range);
    if (awaited === "end") return log.repairs.endSegment();
    if (awaited === "nothing" || this.#lacking !== leader()) return;
    const firstUnapplied = targets.find((each) => log.repairs.awaitedForSkips(each) === "commit");
    if (firstUnapplied?.fromIndex !== fromIndex) return;
    const appliedIndex = log.committedTopics.index;
    const isStuck = failures.stuckAtIndex === appliedIndex;
    failures.stuckAtIndex = isStuck ? undefined : appliedIndex;
    if (!isStuck) return;
    observer.log("warn", "replica.log-given-up", { fromIndex, toIndex: log.lastIndex });
    // The error can be ignored. If the disk is full, the log is unchanged. Any other failure is reported when the Raft
    // core restarts.
    await giveUpFrom(fromIndex).catch(problemOf);
  }

  /**
   * Throws `DATA_LOSS` unless the source can supply the first needed entry. A repair copies the segment's intact bytes
   * before it fetches anything, so without this check, each attempt could copy most of a segment only to fail.
   */
  async #checkSourceHas(range: DamagedRange, source: EntrySource): Promise<void> {
    const { repairs } = this.#deps.log;
    const fromIndex = repairs.firstNeededIndexOf(range);
    const [first] = await source(fromIndex, fromIndex);
    const takesSkips = repairs.awaitedForSkips(range) === "nothing";
    if (first !== undefined && (takesSkips || !isSkip(first))) return;
    throw new ProglogError(
      "DATA_LOSS",
      `entry ${fromIndex} is damaged, and the server or archive used for this repair attempt could not supply an intact copy`,
    );
  }

  /**
   * Fetches entries from this attempt's source. Resolves with no entries after a timeout, or immediately on `close`, so
   * that a slow source cannot delay shutdown.
   */
  #fetch(
    source: ReplicaId | EntrySource | undefined,
    fromIndex: number,
    toIndex: number,
  ): Promise<readonly Entry[]> {
    const { log, peerEntries } = this.#deps;
    if (source === undefined || this.#loop.signal.aborted) return Promise.resolve([]);
    let bytes = 0;
    for (const range of [...log.repairs.damage, ...log.repairs.hiddenDamage]) {
      bytes += range.endPosition - range.position;
    }
    const response =
      typeof source === "function"
        ? source(fromIndex, toIndex)
        : peerEntries.ask(source, fromIndex, toIndex, bytes);
    return new Promise((resolve, reject) => {
      this.#endFetch = resolve;
      response.then((entries = []) => {
        if (entries === DELETED || entries.some(isSkip)) this.#lacking = source;
        resolve(entries);
      }, reject);
    });
  }
}
