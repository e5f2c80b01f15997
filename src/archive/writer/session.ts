import { labelsBy, ProglogError } from "../../base/index.ts";
import type { Clock, Observer, Random } from "../../base/index.ts";
import { isDeposed } from "../catalog/catalog.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Claimed } from "../catalog/claim.ts";
import { sweepTail } from "../catalog/sweep.ts";
import type { NamedPack, Pack } from "../packs/pack.ts";
import { objectBytes } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { packOfTail } from "../packs/tail-pack.ts";
import { Reading } from "../restore/reading.ts";
import { Cleaner, isLasting } from "./cleaner.ts";
import type { WriterLimits } from "./limits.ts";
import { gapsAfter, PackRun, tailErasures } from "./pack-run.ts";
import { Task } from "./task.ts";

const byObject = labelsBy("object");

export type SessionTask = "tail" | "packs" | "maintenance";

export interface SessionOptions {
  readonly claimed: Claimed;
  readonly source: PackSource;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly intervalMs: number;
  readonly retentionMs: number;
  readonly limits: WriterLimits;
  /** Ends the session. Its signal is that of the catalog. */
  readonly stop: AbortController;
  /** The archive has the entries up to this index. The last one was appended at this time. */
  readonly onArchived: (index: number, appendedAt: number) => void;
  /** The archive has everything that was committed at this time. */
  readonly onCaughtUp: (atMs: number) => void;
  readonly onOutcome: (task: SessionTask, error: ProglogError | undefined) => void;
}

/**
 * The work of a leader from its claim until it is deposed or no longer leads. Three tasks run side by
 * side, so that a large pack or a rewrite never delays the tail. None sends a request unless something
 * is due.
 */
export class Session {
  /** Resolves when all tasks have ended. */
  readonly ended: Promise<unknown>;
  readonly #options: SessionOptions;
  readonly #catalog: Catalog;
  readonly #cleaner: Cleaner;
  readonly #tasks: Readonly<Record<SessionTask, Task>>;
  /** The index after each tail object that counts. */
  #tailEnds: number[];
  #tailEnd: number;
  /** An upload that failed is repeated unchanged, because it may still take effect. */
  #unconfirmed: NamedPack | undefined;
  /** The end of the inherited tail, until it has been searched for erasures. */
  #unsearchedEnd: number;
  /** Packs must reach this index for the erasures in the tail to be listed. */
  #erasuresEnd = 0;
  /** Packs are made up to this index, also if its segment has not ended. */
  #forcedEnd = 0;
  /** The end of the packs at the last call of `#listed`, and at the last sweep of the tail. */
  #listedEnd: number;
  #sweptEnd: number;
  #nextSweepAtMs = -Infinity;
  /** Maintenance that is woken before this time forces no pack. */
  #nextRoundAtMs = -Infinity;
  /** A large pack shares processor and network with the tail, whose uploads then take longer. */
  #isPackSlow = false;

  constructor(options: SessionOptions) {
    const { claimed, clock, retentionMs, limits, observer } = options;
    const { catalog, chain, end } = claimed;
    this.#options = options;
    this.#catalog = catalog;
    this.#tailEnds = chain.objects.map(({ nextIndex }) => nextIndex);
    this.#tailEnd = this.#unsearchedEnd = chain.nextIndex;
    this.#listedEnd = this.#sweptEnd = catalog.head.packsEnd;
    this.#cleaner = new Cleaner({
      catalog,
      clock,
      retentionMs,
      lastAppendedAt: end?.appendedAt ?? clock.now(),
      bytesPerSecond: limits.rewriteBytesPerSecond,
      examinedPacksMax: limits.examinedPacksMax,
      onRewritten: (row) => {
        this.#count(row);
        observer.log("info", "archive.pack-rewritten", { first_index: row.before.index });
      },
      onErased: (ranges) => observer.log("info", "archive.erased", { ranges }),
      onExpired: (packs) => observer.log("info", "archive.packs-expired", { packs }),
    });
    this.#tasks = {
      tail: this.#start("tail", () => this.#uploadTail()),
      packs: this.#start("packs", () => this.#uploadPacks()),
      maintenance: this.#start("maintenance", () => this.#maintain()),
    };
    this.ended = Promise.all(Object.values(this.#tasks).map(({ ended }) => ended));
  }

  /** Uploads what is committed without waiting for the interval or a backoff. */
  hurry(): void {
    this.#tasks.tail.wake();
    this.#tasks.packs.wake();
  }

  #start(name: SessionTask, step: () => Promise<number>): Task {
    const { clock, random, stop, limits } = this.#options;
    const onOutcome = (error: ProglogError | undefined): number | undefined => {
      if (isDeposed(error)) stop.abort(error);
      else this.#options.onOutcome(name, error);
      // Damage stays for long, and each attempt would download the pack again.
      const waitsForRound = name === "maintenance" && error !== undefined && isLasting(error);
      return waitsForRound ? limits.maintenanceIntervalMs : undefined;
    };
    return new Task({ clock, random, signal: stop.signal, step, onOutcome });
  }

  get #packsEnd(): number {
    return this.#catalog.head.packsEnd;
  }

  /** The index after the last archived entry. */
  get #nextIndex(): number {
    return Math.max(this.#tailEnd, this.#packsEnd);
  }

  async #uploadTail(): Promise<number> {
    const { clock, intervalMs, onArchived } = this.#options;
    const { store, signal } = this.#catalog.ports;
    const begunAtMs = clock.monotonic();
    const { commitIndex } = this.#options.source;
    if (commitIndex < this.#nextIndex) this.#options.onCaughtUp(clock.now());
    if ((this.#unconfirmed?.row.after.index ?? 0) <= this.#packsEnd)
      this.#unconfirmed = await this.#nextTail(commitIndex);
    if (this.#unconfirmed === undefined) return intervalMs;
    const { key, row, body } = this.#unconfirmed;
    await store.put(key, body, { signal });
    // If the epoch is still this one, every later claim lists the object.
    await this.#catalog.confirm();
    this.#unconfirmed = undefined;
    this.#tailEnd = row.after.index;
    this.#tailEnds.push(row.after.index);
    if (row.erasureCount > 0) this.#erasuresEnd = row.after.index;
    // The sweep after a pack may have come before this object.
    if (row.after.index <= this.#packsEnd) this.#sweptEnd = 0;
    this.#count(row);
    onArchived(row.after.index - 1, row.after.appendedAt);
    if (row.after.index <= commitIndex) return 0;
    return begunAtMs + (this.#isPackSlow ? intervalMs / 2 : intervalMs) - clock.monotonic();
  }

  /** Undefined if there is nothing new, or if packs come first. */
  async #nextTail(commitIndex: number): Promise<NamedPack | undefined> {
    const { source, limits, stop } = this.#options;
    const from = this.#nextIndex;
    // A tail has no state before its entries, so a new archive and the part after a gap begin with a pack.
    if (from > commitIndex || this.#packsEnd === 0 || from < source.firstIndex) return undefined;
    if (source.segmentEnds(this.#packsEnd).length > limits.waitingSegmentsMax) return undefined;
    const tail = await source.tail(from, commitIndex, stop.signal);
    return tail.named({ epoch: this.#catalog.head.epoch, serial: 0 });
  }

  async #uploadPacks(): Promise<number> {
    const { source, clock, limits } = this.#options;
    const catalog = this.#catalog;
    // Packs whose listing had no answer.
    await catalog.settle();
    if (this.#listedEnd < this.#packsEnd) this.#listed();
    const lastIndex = this.#lastIndexDue();
    if (lastIndex >= Math.max(this.#packsEnd, source.firstIndex)) {
      const options = {
        catalog,
        source,
        clock,
        uploadsMax: limits.packUploadsMax,
        listAfterMs: limits.packIntervalMs,
        packOfTail: () => this.#packOfTail(),
        onUploaded: (row: Row) => this.#count(row),
        onListed: () => this.#listed(),
      };
      const cancel = clock.after(limits.slowPackMs, () => {
        this.#isPackSlow = true;
        this.#tasks.tail.wake();
      });
      try {
        await PackRun.with(options, (run) => run.copy(source.firstIndex, lastIndex));
      } finally {
        cancel();
        this.#isPackSlow = false;
      }
    }
    if (this.#sweptEnd < this.#packsEnd) {
      const packsEnd = this.#packsEnd;
      await sweepTail(catalog);
      this.#sweptEnd = packsEnd;
    }
    return limits.packIntervalMs;
  }

  /** Undefined if the tail is empty or damaged: damage must not keep later entries from the archive. */
  async #packOfTail(): Promise<Pack | undefined> {
    const { source, clock, random } = this.#options;
    const { store, signal } = this.#catalog.ports;
    try {
      // The maintenance may replace the last pack meanwhile.
      const reading = await Reading.open({ store, clock, random, signal, giveUpAfterMs: 0 });
      return await reading.run(async () => {
        const { packs, tail } = reading.view;
        const last = packs.at(-1);
        if (last?.after.index !== this.#packsEnd || tail.length === 0) return undefined;
        return packOfTail(store, last, tail, { above: source.newState(), signal });
      });
    } catch (error) {
      if (error instanceof ProglogError && error.code === "DATA_LOSS") return undefined;
      throw error;
    }
  }

  /** The index up to which packs should be made now; below their end if none is due. */
  #lastIndexDue(): number {
    const { source, clock, limits } = this.#options;
    const { packs, head } = this.#catalog;
    const last = packs.at(-1);
    if (last === undefined || head.packsEnd < source.firstIndex) return source.commitIndex;
    const isTailLong =
      this.#tailEnds.length >= limits.tailObjectsMax ||
      head.tails.length >= limits.tailEpochsMax ||
      clock.now() - last.after.appendedAt >= limits.tailAgeMsMax;
    // A pack that ends with a tail object replaces the whole tail.
    const forcedEnd = isTailLong ? this.#tailEnd : this.#forcedEnd;
    return Math.max(forcedEnd - 1, source.segmentEnds(head.packsEnd).at(-1) ?? 0);
  }

  #listed(): void {
    const { source, observer, limits, onArchived } = this.#options;
    const { packs, head } = this.#catalog;
    for (const { fromIndex, toIndex } of gapsAfter(packs, this.#listedEnd)) {
      observer.count("archive_gaps_total");
      const fields = { from_index: fromIndex, to_index: toIndex, reason: GAP_REASON };
      observer.log("error", "archive.gap", fields);
    }
    const hasPassedTail = head.packsEnd >= this.#tailEnd;
    this.#tailEnds = this.#tailEnds.filter((end) => end > head.packsEnd);
    this.#listedEnd = head.packsEnd;
    source.hold(head.packsEnd);
    onArchived(head.packsEnd - 1, packs.at(-1)?.after.appendedAt ?? 0);
    if (hasPassedTail) this.#tasks.tail.wake();
    const hasForced = this.#forcedEnd > 0 && this.#forcedEnd <= head.packsEnd;
    if (hasForced) this.#forcedEnd = 0;
    if (hasForced || head.erasures.length >= limits.pendingErasuresMax)
      this.#tasks.maintenance.wake();
  }

  /** Erasure, retention and the sweep. */
  async #maintain(): Promise<number> {
    const { clock, limits } = this.#options;
    if (clock.monotonic() >= this.#nextRoundAtMs) {
      await this.#packErasures();
      this.#nextRoundAtMs = clock.monotonic() + limits.maintenanceIntervalMs;
    }
    if (clock.monotonic() >= this.#nextSweepAtMs) {
      this.#catalog.hasGarbage = true;
      this.#nextSweepAtMs = clock.monotonic() + limits.sweepIntervalMs;
    }
    await this.#cleaner.clean();
    return this.#nextRoundAtMs - clock.monotonic();
  }

  /** Asks for a pack if the tail has erasures, or is damaged. That pack wakes the maintenance. */
  async #packErasures(): Promise<void> {
    if (this.#unsearchedEnd > this.#packsEnd && (await tailErasures(this.#catalog))?.length !== 0)
      this.#erasuresEnd = Math.max(this.#erasuresEnd, this.#unsearchedEnd);
    this.#unsearchedEnd = 0;
    if (this.#erasuresEnd <= this.#packsEnd) return;
    this.#forcedEnd = this.#tailEnd;
    this.#tasks.packs.wake();
  }

  #count(row: Row): void {
    const { observer } = this.#options;
    observer.count("archive_uploads_total", 1, byObject(row.kind));
    observer.count("archive_uploaded_bytes_total", objectBytes(row), byObject(row.kind));
  }
}

const GAP_REASON =
  "the log deleted these entries before they were in a pack. A restore cannot go to their time. " +
  "Records that they erase may stay in older packs until those expire";
