/**
 * A session is the work of one leader on the continuous archive, from its claim until it is deposed
 * or no longer leads. It copies committed entries to an object store in two forms:
 *
 * - A *tail object* has the entries of one interval, so that a disaster loses little. One PUT
 *   stores it, and `head` does not name it.
 * - A *pack* has up to a segment of entries, their indexes, and the log's state before them. It is
 *   a part of the archive once `head` *lists* it, and then replaces the tail up to its end.
 *
 * These objects never change. `head` is replaced, by compare-and-swap. Each claim raises its
 * *epoch*, and the key of every pack and tail object has the epoch of its writer.
 *
 * ## States
 *
 * The states of a server (`archive-writer.ts`). The session has no durable state besides the store.
 *
 *                  leads               epoch raised, previous tail ended (`catalog/claim.ts`)
 *     standby ─────────────► claiming ─────────────► session
 *        ▲                    │    ▲                  │   │
 *        │                    │    └──── deposed ─────┘   │    `head` has another epoch
 *        └────────────────────┴──── no longer leads ──────┘
 *
 * The states of an entry. Under heavy load, and at the beginning of an archive, it skips the tail.
 *
 *     committed ──► in the tail ──► in a listed pack ──► verified ──► expired
 *                   (archived)      (the log may         (only with tiering:
 *                                   delete it)           the log may evict it)
 *
 * ## Marks
 *
 * A name ending in `End` is an exclusive end index. `#assertOrder` checks these relations:
 *
 *     handledPacksEnd ≤ packsEnd                    what `head` lists
 *     brokenTailEnd   ≤ forcedPackEnd ≤ tailEnd     what the tail has
 *     tailErasuresEnd                 ≤ tailEnd
 *
 * The archive ends at the larger of `packsEnd` and `tailEnd`, and either can be ahead.
 * `earlyPackEnd` follows the commit index, so it has no order with them. It, `forcedPackEnd`,
 * `brokenTailEnd` and `tailErasuresEnd` ask for packs, and ask for nothing once `packsEnd` has
 * reached them.
 *
 * ## Invariants
 *
 * 1. Only committed entries are uploaded, because `PackSource.commitIndex` bounds every read. So
 *    two leaders of a cluster never upload different entries for one index.
 * 2. No change of writer loses an entry that was reported as archived. A pack is
 *    reported after the swap that lists it, and a claim swaps the same `head`. A tail object is
 *    reported only if `head` still has this epoch after the PUT, and a claim lists the tail after
 *    it has raised the epoch. So that listing comes after the PUT, and finds the object.
 * 3. A request of a deposed writer does no harm, however late it arrives. Its swap of `head` fails.
 *    Its pack is never listed. Its tail object lies beyond the end that the claim has stored for
 *    its epoch. Its deletions name only objects that no later `head` needs (`catalog/sweep.ts`).
 * 4. `head` lists only objects that were stored: the PUT ends before the swap begins, and an
 *    object is deleted only after a swap has stopped listing it. A sweep spares a new pack from the
 *    moment at which it has a name, which a job needs before it builds the pack.
 * 5. The log has every entry from `packsEnd` on, so a lost tail object can be replaced by a pack.
 *    Every server *holds* its log from there against retention. The hold ends if it would fill the
 *    disk (`Hold`). The archive then gets a sparse pack for merged entries, or a gap for deleted ones.
 * 6. An erasure is not forgotten while a listed pack has its records. It enters `head` in the swap
 *    that lists the pack with its entry, and leaves only after those packs are replaced.
 *
 * ## A worked failure: an upload arrives after its writer was deposed
 *
 * 1. A leads in epoch 7. The packs end before entry 101, and `tail/7/101-121` is archived.
 * 2. A sends `tail/7/121-131`. The network delays the PUT, and the cluster elects B.
 * 3. B checks that its log has entry 120, and swaps `head` to epoch 8.
 * 4. B lists the tail again, finds only `101-121`, and stores in `head` that epoch 7 ends at 121.
 * 5. B uploads `tail/8/121-141` from its own log.
 * 6. A's PUT arrives. It ends at 131, beyond 121, so readers ignore it. A reads `head`, finds
 *    epoch 8, and ends its session without having reported entry 130 as archived.
 * 7. B lists a pack with the entries 101 to 200, and its sweep deletes all three tail objects.
 *
 * Had the PUT and A's reading of `head` both come before step 3, A would have reported entry 130.
 * Step 4 would then have found the object, and ended epoch 7 at 131.
 *
 * ## After a crash
 *
 * A restarted server holds its whole log until it has read `head`. The next leader, which can be
 * the same server, claims a new epoch and begins a new session. Its first maintenance sweeps the
 * whole store. Depending on the last step that took effect, that leader finds:
 *
 * - A claim has raised the epoch, but not ended the previous tail. Two epochs have no end, so all
 *   their tail objects count, and the next claim ends both.
 * - A tail object is stored, but was not confirmed. Its epoch has no end, so it counts. The next
 *   claim keeps it, and the new tail begins after it.
 * - A pack or a page is stored, but not listed. It is never adopted: the entries are packed again
 *   under a new name, and a sweep deletes it. In an archive that is the only copy, the sweep keeps
 *   such a pack until intact listed packs have its entries.
 * - A pack is listed, but the tail is not swept. The tail objects that end within the packs no
 *   longer count, and the sweep deletes them.
 * - A pack is listed, but not verified. `head.verifiedEnd` is before it, so no server has evicted
 *   its entries, and the task `verify` reads it back.
 * - A tail object has an erasure that no pack has. Restores apply it from the tail. The first
 *   maintenance searches the inherited tail, and asks for a pack, which brings it into `head`.
 * - A rewrite, a merge, an expiry or a repair was under way: see `cleaner.ts` and `repair.ts`.
 */
import { assert, labelsBy, ProglogError, SPARSE_LEVEL } from "#base";
import type { BackgroundLoop, Clock, Fields, Observer, Random } from "#base";
import type { KnownErasure } from "#storage/log";
import { isDeposed } from "../catalog/catalog.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Claimed } from "../catalog/claim.ts";
import { markOnlyCopy } from "../catalog/only-copy.ts";
import type { Reliance } from "../catalog/only-copy.ts";
import { respondToProbe } from "../catalog/presence.ts";
import { sweepTail } from "../catalog/sweep.ts";
import { erasureTable } from "../packs/cleanup.ts";
import { inThreadFor } from "../packs/pack.ts";
import type { NamedPack } from "../packs/pack.ts";
import { keyOf, objectBytes, TAIL_PREFIX } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { putObject } from "../packs/upload-jobs.ts";
import { isFrozen } from "../stores/object-store.ts";
import { Cleaner, isLasting } from "./cleaner.ts";
import { mergePassesPerRetentionMin } from "./limits.ts";
import type { WriterLimits } from "./limits.ts";
import type { PackAges } from "./pack-ages.ts";
import { gapsAfter, PackRun, tailErasures } from "./pack-run.ts";
import type { Gap } from "./pack-run.ts";
import { repair, repairsOf } from "./repair.ts";
import type { Repair } from "./repair.ts";
import { salvageTail } from "./salvage-tail.ts";
import { damageOf, neededFor, Scrubber } from "./scrubber.ts";
import type { Loss, Needed } from "./scrubber.ts";
import { startTask } from "./task.ts";

const byObject = labelsBy("object");

/**
 * - `tail` uploads the new entries once an interval.
 * - `packs` uploads and lists packs, and deletes the tail objects that they replace.
 * - `maintenance` repairs, erases, expires, merges and sweeps.
 * - `check` compares the store's listings with `head`, and `scrub` slowly reads all objects.
 * - `verify` reads new packs back, so that servers may evict their entries.
 * - `head` looks for a successor.
 */
export type SessionTask = "tail" | "packs" | "maintenance" | "check" | "scrub" | "verify" | "head";

export interface SessionOptions {
  readonly claimed: Claimed;
  readonly source: PackSource;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly intervalMs: number;
  readonly retentionMs: number;
  readonly ages: PackAges;
  readonly scrubBytesPerSecond: number;
  readonly limits: WriterLimits;
  readonly reliance: Reliance | undefined;
  /** Whether the archive should become the only copy now. */
  readonly beginsTiering: (() => boolean) | undefined;
  /** Ends the session. Its signal is that of the catalog. */
  readonly stop: AbortController;
  /** The archive has the entries up to this index. The last one was appended at this time. */
  readonly onArchived: (index: number, appendedAt: number) => void;
  /** The archive has everything that was committed at this time. */
  readonly onCaughtUp: (atMs: number) => void;
  readonly onOutcome: (task: SessionTask, error: ProglogError | undefined) => void;
}

/**
 * A session's tasks run concurrently, so that a large pack, a rewrite or a check never delays the tail. Each has one
 * step at a time, and they change `head` only through the lock of `Catalog`.
 */
export class Session {
  /** Resolves when all tasks have ended. */
  readonly ended: Promise<unknown>;
  readonly #options: SessionOptions;
  readonly #catalog: Catalog;
  readonly #cleaner: Cleaner;
  readonly #scrubber: Scrubber;
  readonly #tasks: Readonly<
    Record<Exclude<SessionTask, "scrub" | "verify" | "head">, BackgroundLoop>
  >;
  readonly #verifier: BackgroundLoop | undefined;
  /** The tail objects that were inherited or confirmed, until packs replace them. */
  #tail: Needed[];
  /** The end of the newest tail object, initially the end of the archive. It never decreases. */
  #tailEnd: number;
  /** The end of the packs that `#handleListedPacks` has seen. */
  #handledPacksEnd: number;
  /** The end of the tail when one of its objects was found lost; 0 once packs have replaced it. */
  #brokenTailEnd = 0;
  /** The end of the newest tail object that may have an erasure. */
  #tailErasuresEnd = 0;
  /**
   * The end of the tail when damage or erasures asked for a pack, which then does not wait for the
   * end of its segment. 0 once that pack is listed.
   */
  #forcedPackEnd = 0;
  /** The end of the committed entries at the time when `#requestEarlyPack` last requested a pack. */
  #earlyPackEnd = 0;
  /**
   * A tail object whose upload has begun. After a failure the same object is sent again. The failed
   * PUT may still take effect, and an object with more entries would then overlap it.
   */
  #unconfirmed: NamedPack | undefined;
  /** Whether the tail of the previous writers has been searched for erasures. */
  #isInheritedTailSearched = false;
  /** The inherited tail objects that have erasures. Their elements in `#tail` have no row. */
  #inheritedErasureRows: readonly Row[] = [];
  /** Whether the store may have tail objects that packs have replaced. */
  #isTailSweepDue = false;
  /** Whether this interval's tail upload was skipped, because an early pack will hold its entries. */
  #isTailSkipped = false;
  /**
   * A large pack competes with the tail for CPU and network, so uploads of the tail take longer. They are then begun
   * twice as often, to keep the archive's lag near one interval.
   */
  #isPackSlow = false;
  #arePacksFailing = false;
  #isMaintenanceFailing = false;
  #nextSweepAtMs = -Infinity;
  /** When the next regular maintenance round is due. A round that is triggered earlier does not request a pack. */
  #nextMaintenanceAtMs = -Infinity;
  /**
   * `asked` counts the calls of `check`. `done` is that count at the beginning of the last complete
   * comparison, because one that was already running may have missed a new loss.
   */
  readonly #checks = { asked: 0, done: 0 };
  /** The number of possible repairs at the last step of `verify`. */
  #repairCount = 0;

  constructor(options: SessionOptions) {
    const { claimed, clock, retentionMs, limits, observer } = options;
    const { catalog, chain } = claimed;
    this.#options = options;
    this.#catalog = catalog;
    this.#tail = [...chain.objects];
    this.#tailEnd = chain.nextIndex;
    this.#handledPacksEnd = catalog.head.packsEnd;
    this.#cleaner = new Cleaner({
      catalog,
      clock,
      retentionMs,
      ages: options.ages,
      pause: (bytes) =>
        this.#tasks.maintenance.pause((1_000 * bytes) / limits.rewriteBytesPerSecond),
      bytesPerSecond: limits.rewriteBytesPerSecond,
      examinedPacksMax: limits.examinedPacksMax,
      lostPacks: () => this.#lostRows(),
      isAwaited: () =>
        this.#tasks.maintenance.isWoken || clock.monotonic() >= this.#nextMaintenanceAtMs,
      onRewritten: (row, packs) => {
        const fields = { first_index: row.before.index };
        this.#countUpload(row);
        if (packs === 1) observer.log("info", "archive.pack-rewritten", fields);
        else observer.log("info", "archive.packs-merged", { ...fields, packs });
      },
      onUnproven: (inputs, failure) =>
        failure.alert(observer, "archive", { key: keyOf(inputs[0] as Row), packs: inputs.length }),
      onDropped: ({ before, after }) =>
        this.#reportGap({ fromIndex: before.index, toIndex: after.index - 1 }, LOST_REASON),
      onErased: (ranges) => observer.log("info", "archive.erased", { ranges }),
      onExpired: (packs) => observer.log("info", "archive.packs-expired", { packs }),
    });
    this.#scrubber = new Scrubber({
      catalog,
      clock,
      tail: () => this.#tail.filter(({ nextIndex }) => nextIndex > this.#packsEnd),
      roundMs: limits.scrubRoundMs,
      bytesPerSecond: options.scrubBytesPerSecond,
      onLost: (losses) => this.#handleLosses(losses),
    });
    this.#tasks = {
      tail: this.#start("tail", () => this.#uploadTail()),
      packs: this.#start("packs", () => this.#uploadPacks()),
      maintenance: this.#start("maintenance", () => this.#maintain()),
      check: this.#start("check", () => this.#compare()),
    };
    if (chain.missingIndex !== undefined) this.#replaceTail();
    const tasks = Object.values(this.#tasks);
    if (options.scrubBytesPerSecond > 0) {
      tasks.push(this.#start("scrub", (loop) => this.#scrub(loop)));
    }
    tasks.push(this.#start("head", () => this.#pollHead()));
    if (catalog.verifies) {
      tasks.push((this.#verifier = this.#start("verify", () => this.#verify())));
    }
    this.ended = Promise.all(tasks.map(({ ended }) => ended));
  }

  /** Uploads what is committed without waiting for the interval or a backoff. */
  hurry(): void {
    this.#tasks.tail.wake();
    this.#tasks.packs.wake();
  }

  /** Returns a test for the erasures that have entered `head` and left it again (invariant 6). */
  finishedErasures(): (erasure: KnownErasure) => boolean {
    const { packsEnd, erasures } = this.#catalog.head;
    const pending = erasureTable(erasures);
    return (erasure) => erasure.index < packsEnd && pending.within(erasure, erasure).length === 0;
  }

  /** An upper bound on the append time of the oldest erasure that is archived but not yet applied, in ms since 1970. */
  get erasurePendingSinceMs(): number | undefined {
    const { head, packs } = this.#catalog;
    if (head.erasures.length > 0) {
      const oldest = head.erasures.reduce((min, { index }) => Math.min(min, index), Infinity);
      return packs.find(({ after }) => after.index > oldest)?.after.appendedAt;
    }
    if (this.#tailErasuresEnd <= head.packsEnd) return undefined;
    const first =
      this.#inheritedErasureRows.find(({ after }) => after.index > head.packsEnd) ??
      this.#tail.find(({ row }) => (row?.erasureCount ?? 0) > 0)?.row;
    return (first?.after ?? this.#options.claimed.end)?.appendedAt;
  }

  /** Begins the regular maintenance now, unless the last one has failed. */
  hurryErasures(): void {
    if (this.#isMaintenanceFailing) return;
    this.#nextMaintenanceAtMs = -Infinity;
    this.#tasks.maintenance.wake();
  }

  /** The objects that are known to be missing or damaged. */
  get losses(): readonly Loss[] {
    return this.#scrubber.losses;
  }

  /** An error that describes the losses. If this server cannot repair an object, the error has its key. */
  get damage(): ProglogError | undefined {
    const { losses } = this;
    if (losses[0] === undefined) return undefined;
    const repairable = new Set(this.#repairs().map(({ lost }) => lost));
    const lasting = losses.filter(({ row }) => row?.kind === "pack" && !repairable.has(row));
    return damageOf(this.#catalog, losses, lasting);
  }

  /** Compares the listings with `head` immediately. */
  check(): void {
    this.#checks.asked += 1;
    this.#tasks.check.wake();
  }

  /** Whether the comparison requested by `check` has finished, and this server has repaired all that it can. */
  get isWhole(): boolean {
    const isChecked = this.#checks.done === this.#checks.asked;
    const hasPages = !this.losses.some(({ page }) => page !== undefined);
    return isChecked && hasPages && this.#brokenTailEnd === 0 && this.#repairs().length === 0;
  }

  #start(name: SessionTask, step: (loop: BackgroundLoop) => Promise<number>): BackgroundLoop {
    const { clock, random, stop, limits } = this.#options;
    const onOutcome = (error: ProglogError | undefined): number | undefined => {
      this.#assertOrder();
      if (isDeposed(error)) stop.abort(error);
      else this.#options.onOutcome(name, error);
      if (name === "maintenance") this.#isMaintenanceFailing = error !== undefined;
      if (name === "packs") this.#arePacksFailing = error !== undefined;
      if (name === "packs" && this.#arePacksFailing && this.#isTailSkipped) this.#tasks.tail.wake();
      // These tasks download whole packs. An error such as damage lasts until a repair, so the
      // usual short backoff would only download the same pack again and again.
      const downloads = name === "maintenance" || name === "scrub";
      const waitsForRound = downloads && error !== undefined && isLasting(error);
      return waitsForRound ? limits.maintenanceIntervalMs : undefined;
    };
    const backoffMsMax = name === "head" ? limits.headPollMs : undefined;
    return startTask({ name, clock, random, signal: stop.signal, step, onOutcome, backoffMsMax });
  }

  /**
   * Runs after each step of each task. The marks on the left are only ever set to 0, or to at most the current value of
   * the one on their right. `tailEnd` never decreases, and neither does `packsEnd`: rewrites and repairs keep the end
   * of a pack, and the last pack is never merged and never expires. `forcedPackEnd` returns to 0 when packs reach it,
   * and then they have reached `brokenTailEnd` too.
   */
  #assertOrder(): void {
    assert(this.#handledPacksEnd <= this.#packsEnd, "the end of the packs never falls");
    assert(this.#brokenTailEnd <= this.#forcedPackEnd, "a pack is asked for a broken tail");
    assert(this.#forcedPackEnd <= this.#tailEnd, "a forced pack ends within the tail");
    assert(this.#tailErasuresEnd <= this.#tailEnd, "the erasures of the tail end within it");
  }

  /** The end of the packs in the last `head` that is known to be stored. */
  get #packsEnd(): number {
    return this.#catalog.head.packsEnd;
  }

  /** The index after the last archived entry. */
  get #archivedEnd(): number {
    return Math.max(this.#tailEnd, this.#packsEnd);
  }

  /** Reads `head`, so that an idle leader also notices a successor or an outage of the store. */
  async #pollHead(): Promise<number> {
    const { head, ports } = this.#catalog;
    await this.#catalog.confirm();
    // A server that starts from an empty directory asks whether the owner still runs (`catalog/presence.ts`). It never
    // takes over an archive that is the only copy, so no response is needed in that case.
    if (head.isReserved && !head.isOnlyCopy) await respondToProbe(ports);
    return this.#options.limits.headPollMs;
  }

  async #uploadTail(): Promise<number> {
    const { clock, intervalMs, onArchived } = this.#options;
    const { store, signal } = this.#catalog.ports;
    const begunAtMs = clock.monotonic();
    const { commitIndex } = this.#options.source;
    if (commitIndex < this.#archivedEnd) this.#options.onCaughtUp(clock.now());
    // Abandon an unconfirmed object only if packs cover all its entries. Readers then ignore it even if its PUT still
    // arrives.
    if ((this.#unconfirmed?.row.after.index ?? 0) <= this.#packsEnd) {
      this.#unconfirmed = await this.#nextTail(commitIndex);
    }
    if (this.#unconfirmed === undefined) return intervalMs;
    const { row, free } = this.#unconfirmed;
    await putObject(store, this.#unconfirmed, signal);
    // Invariant 2: if the epoch is still this one, the next claim has yet to raise it, and lists
    // the tail only after that.
    await this.#catalog.confirm();
    this.#unconfirmed = undefined;
    free?.();
    this.#tailEnd = row.after.index;
    this.#tail.push(neededFor(row));
    if (row.erasureCount > 0) this.#tailErasuresEnd = row.after.index;
    // If a pack has overtaken this upload, sweep again: the pack's sweep may have run before the object existed.
    if (row.after.index <= this.#packsEnd) this.#isTailSweepDue = true;
    this.#countUpload(row);
    onArchived(row.after.index - 1, row.after.appendedAt);
    // More entries are waiting if the object reached its size limit, or if this upload was a retry.
    if (row.after.index <= commitIndex) return 0;
    return begunAtMs + (this.#isPackSlow ? intervalMs / 2 : intervalMs) - clock.monotonic();
  }

  /** Undefined if there is nothing new, or if packs come first. */
  async #nextTail(commitIndex: number): Promise<NamedPack | undefined> {
    const { source, limits, stop } = this.#options;
    const from = this.#archivedEnd;
    this.#isTailSkipped = false;
    // A restore needs the log's state before its first entry, and only packs have a state. So a new
    // archive begins with a pack, and so does the part after entries that the log has deleted.
    if (from > commitIndex || this.#packsEnd === 0 || from < source.firstIndex) return undefined;
    // The packs are behind. They will have the same entries, so a tail would only slow them down.
    if (source.segmentEnds(this.#packsEnd).length > limits.waitingSegmentsMax) return undefined;
    this.#isTailSkipped = this.#requestEarlyPack(commitIndex);
    if (this.#isTailSkipped) return undefined;
    const name = { epoch: this.#catalog.head.epoch, serial: 0 };
    const inThread = inThreadFor(this.#catalog.ports.store, () => name);
    return (await source.tail(from, commitIndex, stop.signal, inThread)).named(name);
  }

  /**
   * Asks for a pack if the new entries are large enough for one, so that they are uploaded once and not twice.
   *
   * Returns whether the tail can skip them. The pack begins at `packsEnd`, so it first repeats the current tail. If
   * that is larger than the new entries, they would wait too long for the pack.
   */
  #requestEarlyPack(commitIndex: number): boolean {
    const { source, limits } = this.#options;
    const { packs, verifies: mayTier } = this.#catalog;
    // A new server makes a cold segment of each pack, and their number is limited.
    if (mayTier && packs.length >= limits.earlyPackRowsMax) return false;
    const sideBytes = packs.at(-1)?.sectionBytes.side ?? 0;
    const bytesMin = Math.max(limits.earlyPackBytesMin, limits.earlyPackSidesMin * sideBytes);
    const newBytes = source.bytesBetween(this.#archivedEnd, commitIndex + 1);
    if (newBytes < bytesMin || this.#arePacksFailing) return false;
    this.#earlyPackEnd = commitIndex + 1;
    this.#tasks.packs.wake();
    return source.bytesBetween(this.#packsEnd, this.#archivedEnd) <= newBytes;
  }

  async #uploadPacks(): Promise<number> {
    const { source, clock, limits } = this.#options;
    const catalog = this.#catalog;
    // A swap of `head` that got no response may have listed packs. `settle` determines its outcome, unless another task
    // already has. Either way the packs have not been handled yet.
    await catalog.settle();
    if (this.#handledPacksEnd < this.#packsEnd) this.#handleListedPacks();
    const lastIndex = this.#lastIndexDue();
    if (lastIndex >= Math.max(this.#packsEnd, source.firstIndex)) {
      const options = {
        catalog,
        source,
        clock,
        uploadsMax: limits.packUploadsMax,
        listAfterMs: limits.packIntervalMs,
        packOfTail: () => salvageTail(catalog, this.#options),
        onUploaded: (row: Row) => this.#countUpload(row),
        onListed: () => this.#handleListedPacks(),
        onMissedErasures: (index: number) =>
          this.#options.observer.log("error", "archive.erasures-missed", { before_index: index }),
      };
      const cancel = clock.after(limits.slowPackMs, () => {
        this.#isPackSlow = true;
        if (!this.#isTailSkipped) this.#tasks.tail.wake();
      });
      try {
        await PackRun.with(options, (run) => run.copy(source.firstIndex, lastIndex));
      } finally {
        cancel();
        this.#isPackSlow = false;
      }
    }
    if (this.#isTailSweepDue) {
      await sweepTail(catalog);
      this.#isTailSweepDue = false;
    }
    return limits.packIntervalMs;
  }

  /** The last index that should be packed now; less than `packsEnd` if no pack is due. */
  #lastIndexDue(): number {
    const { source, clock, limits } = this.#options;
    const { packs, head } = this.#catalog;
    const last = packs.at(-1);
    // The tail cannot begin or continue without a pack (see `#nextTail`), so one is due immediately.
    if (last === undefined || head.packsEnd < source.firstIndex) return source.commitIndex;
    const ageMs = clock.now() - last.after.appendedAt;
    const isTailLong =
      this.#tail.length >= limits.tailObjectsMax ||
      head.tails.length >= limits.tailEpochsMax ||
      ageMs >= limits.tailAgeMsMax;
    // Restores and new servers need the state in the last pack, so add a new pack if the last one is frozen. Require a
    // minimum age, or a store that freezes every pack immediately would trigger a pack in each step.
    const isLastFrozen =
      ageMs >= limits.checkIntervalMs &&
      this.losses.some(({ row, error }) => row === last && isFrozen(error));
    // The pack reaches the end of the tail, so that no tail object is left.
    const replacesTail = isTailLong || isLastFrozen;
    const forcedEnd = Math.max(
      this.#earlyPackEnd,
      this.#endForMerges(ageMs),
      replacesTail ? this.#tailEnd : this.#forcedPackEnd,
    );
    return Math.max(forcedEnd - 1, source.segmentEnds(head.packsEnd).at(-1) ?? 0);
  }

  /**
   * Merges see only the removals in packs, and never touch the last pack. So once the last pack is older than the
   * retention, the tail is packed. The tail's last entry is left for one more pack, because a quiet log would otherwise
   * keep up to a segment of removed records in the archive.
   */
  #endForMerges(lastPackAgeMs: number): number {
    const level = this.#tail.at(-1)?.row?.featureLevel ?? this.#catalog.head.featureLevel;
    if (!this.#merges(level) || lastPackAgeMs < this.#options.retentionMs) return 0;
    return this.#tailEnd > this.#packsEnd + 1 ? this.#tailEnd - 1 : this.#tailEnd;
  }

  #merges(featureLevel: number): boolean {
    return this.#options.retentionMs > 0 && featureLevel >= SPARSE_LEVEL;
  }

  /** Releases the log and the tail up to the new end of the packs, and wakes the tasks that wait for it. */
  #handleListedPacks(): void {
    const { source, limits, onArchived } = this.#options;
    const { packs, head } = this.#catalog;
    for (const gap of gapsAfter(packs, this.#handledPacksEnd)) this.#reportGap(gap, GAP_REASON);
    const previousLast = packs.findLast(({ after }) => after.index <= this.#handledPacksEnd);
    if (this.#merges(head.featureLevel) && !this.#merges(previousLast?.featureLevel ?? 0)) {
      this.#tasks.maintenance.wake();
    }
    const hasPassedTail = head.packsEnd >= this.#tailEnd;
    this.#tail = this.#tail.filter(({ nextIndex }) => nextIndex > head.packsEnd);
    if (this.#brokenTailEnd > 0 && this.#brokenTailEnd <= head.packsEnd) {
      this.#brokenTailEnd = 0;
      this.#reportRepair({ object: "tail" });
    }
    this.#handledPacksEnd = head.packsEnd;
    this.#isTailSweepDue = true;
    source.hold(head.packsEnd);
    onArchived(head.packsEnd - 1, packs.at(-1)?.after.appendedAt ?? 0);
    this.#verifier?.wake();
    // The tail may have paused for these packs (see `#nextTail`).
    if (hasPassedTail && !this.#isTailSkipped) this.#tasks.tail.wake();
    const hasForced = this.#forcedPackEnd > 0 && this.#forcedPackEnd <= head.packsEnd;
    if (hasForced) this.#forcedPackEnd = 0;
    // `head` now has erasures that the maintenance has waited for, or too many to wait longer.
    if (hasForced || head.erasures.length >= limits.pendingErasuresMax) {
      this.#tasks.maintenance.wake();
    }
  }

  #reportGap({ fromIndex, toIndex }: Gap, reason: string): void {
    const { observer } = this.#options;
    observer.count("archive_gaps_total");
    observer.log("error", "archive.gap", { from_index: fromIndex, to_index: toIndex, reason });
  }

  async #compare(): Promise<number> {
    const { asked } = this.#checks;
    await this.#scrubber.compare();
    this.#checks.done = asked;
    return this.#options.limits.checkIntervalMs;
  }

  async #scrub(loop: BackgroundLoop): Promise<number> {
    const { scrubBytesPerSecond, limits } = this.#options;
    const pause = (bytes: number): Promise<void> =>
      loop.pause((1_000 * bytes) / scrubBytesPerSecond);
    return (await this.#scrubber.readNext(pause)) ? 0 : limits.checkIntervalMs;
  }

  /**
   * Reads new packs back, and records the progress and the lost packs in `head`. Servers evict only entries of packs
   * before `verifiedEnd` that are not in `lostPacks`. So `verifiedEnd` can pass a lost pack, because one swap stores
   * both.
   */
  async #verify(): Promise<number> {
    const { clock, limits, beginsTiering, observer, reliance } = this.#options;
    const catalog = this.#catalog;
    await catalog.settle();
    if (!catalog.head.isOnlyCopy) {
      if (beginsTiering?.() !== true) return limits.packIntervalMs;
      await markOnlyCopy(catalog);
      observer.log("info", "archive.tiering-begun");
    }
    // A lost pack can become repairable without any event here: the log may have copied its entries
    // from another server.
    const repairCount = this.#repairs().length;
    if (repairCount > this.#repairCount) this.#tasks.maintenance.wake();
    this.#repairCount = repairCount;
    const { head, packs } = catalog;
    const known = new Set(this.#lostRows());
    const listed = new Set(head.lostPacks);
    const missed = reliance?.takeSuspectIndexes() ?? [];
    const isMissed = ({ before, after }: Row): boolean =>
      missed.some((index) => before.index <= index && index < after.index);
    // A previous leader has listed these packs as lost, or a server has failed to fetch their entries. `lostPacks` is
    // computed from this session's own reads, so they must be read first. Otherwise a new leader would clear losses
    // that it has not found yet.
    const suspects = packs.filter(
      (row) => (listed.has(row.before.index) || isMissed(row)) && !known.has(row),
    );
    await this.#scrubber.readBack(suspects.map(keyOf));
    const untilMs = clock.monotonic() + limits.packIntervalMs;
    let { verifiedEnd } = head;
    for (const row of packs.filter(({ after }) => after.index > head.verifiedEnd)) {
      await this.#scrubber.readBack([keyOf(row)]);
      verifiedEnd = row.after.index;
      if (clock.monotonic() >= untilMs) break;
    }
    const lostPacks = this.#lostRows().map(({ before }) => before.index);
    const isSame = verifiedEnd === head.verifiedEnd && lostPacks.join() === head.lostPacks.join();
    if (isSame) return limits.packIntervalMs;
    await catalog.update(() => ({ verifiedEnd, lostPacks }));
    return 0;
  }

  #lostRows(): Row[] {
    return this.losses.flatMap(({ row }) => (row?.kind === "pack" ? row : []));
  }

  #handleLosses(losses: readonly Loss[]): void {
    const fields = { objects: losses.length, reason: this.damage?.message ?? "" };
    this.#options.observer.log("error", "archive.damaged", fields);
    if (losses.some(({ key }) => key.startsWith(TAIL_PREFIX))) this.#replaceTail();
    this.#tasks.maintenance.wake();
  }

  /** Asks for a pack with the entries of the whole tail. The log still has them (invariant 5). */
  #replaceTail(): void {
    this.#forcedPackEnd = this.#brokenTailEnd = this.#tailEnd;
    this.#tasks.packs.wake();
  }

  #repairs(): Repair[] {
    // A frozen pack is not repaired. The repair would delete it, although it is intact and can have
    // entries that the log has deleted.
    const lost = new Set(this.losses.flatMap(({ key, error }) => (isFrozen(error) ? [] : key)));
    const { source, reliance } = this.#options;
    // Cold entries are read from the archive, so they cannot repair it.
    return repairsOf(this.#catalog.packs, lost, source).filter(
      ({ fromIndex, end }) => reliance?.isCold(fromIndex, end.index - 1) !== true,
    );
  }

  /**
   * Runs all possible repairs. A persistent failure is returned instead of thrown, so that one pack that cannot be
   * repaired stops neither other repairs nor erasures.
   */
  async #repairAll(): Promise<ProglogError | undefined> {
    const catalog = this.#catalog;
    await catalog.settle();
    for (const { key, page } of this.losses) {
      if (page === undefined) continue;
      await catalog.restorePage(page);
      await this.#scrubber.readBack([key]);
      this.#reportRepair({ object: "page" });
    }
    const failures = new Map<string, ProglogError>();
    const next = (): Repair | undefined => this.#repairs().find(({ key }) => !failures.has(key));
    for (let due = next(); due !== undefined; due = next()) {
      try {
        const { rows, gap } = await repair(catalog, this.#options.source, due);
        for (const row of rows) this.#countUpload(row);
        const fromIndex = (rows[0] as Row).before.index;
        const requiredCommitIndex = Math.max(...rows.map((row) => row.requiredCommitIndex));
        this.#reportRepair({
          object: "pack",
          first_index: fromIndex,
          exact_from_index: requiredCommitIndex,
        });
        if (gap !== undefined) this.#reportGap(gap, LOST_REASON);
      } catch (error) {
        if (!(error instanceof ProglogError) || !isLasting(error)) throw error;
        failures.set(due.key, error);
      }
    }
    return [...failures.values()][0];
  }

  #reportRepair(fields: Fields): void {
    const { observer } = this.#options;
    observer.count("archive_repairs_total");
    observer.log("info", "archive.repaired", fields);
  }

  /**
   * Repair, erasure, retention and the sweep. They share one task because they must not overlap
   * (see `repair.ts`). Retention can take hours, so it yields when the task is woken or is due again.
   */
  async #maintain(): Promise<number> {
    const { clock, limits } = this.#options;
    if (clock.monotonic() >= this.#nextMaintenanceAtMs) {
      await this.#requestPackForErasures();
      this.#nextMaintenanceAtMs = clock.monotonic() + limits.maintenanceIntervalMs;
    }
    if (clock.monotonic() >= this.#nextSweepAtMs) {
      this.#catalog.hasGarbage = true;
      this.#nextSweepAtMs = clock.monotonic() + limits.sweepIntervalMs;
    }
    const failure = await this.#repairAll();
    let hasMore: boolean;
    try {
      hasMore = await this.#cleaner.clean();
    } catch (error) {
      // The cleaner may have hit a damaged pack that the scrub has not reached. Only the scrubber's losses are
      // repaired, so it must read that pack too.
      const key = error instanceof ProglogError ? error.details["key"] : undefined;
      if (key !== undefined && !this.losses.some((loss) => loss.key === key)) {
        await this.#scrubber.readBack([key]);
      }
      throw error;
    }
    if (failure !== undefined) throw failure;
    if (hasMore) return 0;
    const waitMs = this.#nextMaintenanceAtMs - clock.monotonic();
    if (!this.#merges(this.#catalog.head.featureLevel)) return waitMs;
    // Removed records wait for the next maintenance too. With a short retention, that wait must be short as well.
    const mergeMs = this.#options.retentionMs / mergePassesPerRetentionMin;
    return Math.min(waitMs, Math.max(limits.packIntervalMs, mergeMs));
  }

  /**
   * Asks for a pack if the tail has erasures. The cleaner sees only those in `head`, and they get
   * there with a pack, which a quiet log would not make for a long time. A damaged inherited tail
   * may hide erasures, so it counts too. The listing of that pack wakes the maintenance.
   */
  async #requestPackForErasures(): Promise<void> {
    const inheritedEnd = this.#options.claimed.chain.nextIndex;
    if (!this.#isInheritedTailSearched && inheritedEnd > this.#packsEnd) {
      const { found, isWhole, rows } = await tailErasures(this.#catalog);
      this.#inheritedErasureRows = rows.filter(({ erasureCount }) => erasureCount > 0);
      if (found.length > 0 || !isWhole) {
        this.#tailErasuresEnd = Math.max(this.#tailErasuresEnd, inheritedEnd);
      }
    }
    this.#isInheritedTailSearched = true;
    if (this.#tailErasuresEnd <= this.#packsEnd) return;
    this.#forcedPackEnd = this.#tailEnd;
    this.#tasks.packs.wake();
  }

  #countUpload(row: Row): void {
    const { observer } = this.#options;
    observer.count("archive_uploads_total", 1, byObject(row.kind));
    observer.count("archive_uploaded_bytes_total", objectBytes(row), byObject(row.kind));
  }
}

const LOST_REASON =
  "the pack containing these entries is lost, and they have already been deleted from the log. The archive cannot be restored to a point in this range";
const GAP_REASON =
  "these entries were deleted from the log before they were archived in a pack. The archive cannot be restored to a point in this range. " +
  "If the entries included erasures, the erased records may remain in older packs until those packs expire";
