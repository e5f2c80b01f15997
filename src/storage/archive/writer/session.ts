import { labelsBy, ProglogError } from "#base";
import type { BackgroundLoop, Clock, Fields, Observer, Random } from "#base";
import { isDeposed } from "../catalog/catalog.ts";
import type { Catalog } from "../catalog/catalog.ts";
import type { Claimed } from "../catalog/claim.ts";
import { markOnlyCopy } from "../catalog/only-copy.ts";
import type { Reliance } from "../catalog/only-copy.ts";
import { answerQuestion } from "../catalog/presence.ts";
import { sweepTail } from "../catalog/sweep.ts";
import { undefinedIfDamaged } from "../packs/cleanup.ts";
import type { NamedPack, Pack } from "../packs/pack.ts";
import { keyOf, objectBytes, TAIL_PREFIX } from "../packs/row.ts";
import type { Row } from "../packs/row.ts";
import type { PackSource } from "../packs/source.ts";
import { isMissingObject } from "../packs/stored.ts";
import { Reading } from "../restore/reading.ts";
import { isFrozen } from "../stores/object-store.ts";
import { Cleaner, isLasting } from "./cleaner.ts";
import type { WriterLimits } from "./limits.ts";
import { gapsAfter, packOfTail, PackRun, tailErasures } from "./pack-run.ts";
import type { Gap } from "./pack-run.ts";
import { repair, repairsOf } from "./repair.ts";
import type { Repair } from "./repair.ts";
import { neededFor, Scrubber } from "./scrubber.ts";
import type { Loss, Needed } from "./scrubber.ts";
import { startTask } from "./task.ts";

const byObject = labelsBy("object");

export type SessionTask = "tail" | "packs" | "maintenance" | "check" | "scrub" | "verify" | "head";

export interface SessionOptions {
  readonly claimed: Claimed;
  readonly source: PackSource;
  readonly clock: Clock;
  readonly random: Random;
  readonly observer: Observer;
  readonly intervalMs: number;
  readonly retentionMs: number;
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
 * The work of a leader from its claim until it is deposed or no longer leads. Its tasks run side by
 * side, so that a large pack, a rewrite or a check never delays the tail. Only the task `head`
 * sends requests while nothing is due.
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
  /** The tail objects that count. */
  #tail: Needed[];
  /** Packs must reach this index to replace a tail that has lost an object. */
  #brokenTailEnd = 0;
  /** The number of comparisons that `check` has asked for, and that number when the last one began. */
  readonly #checks = { asked: 0, done: 0 };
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
  /** Packs are made up to this index, because the load is heavy. */
  #earlyEnd = 0;
  /** The tail has left the entries of this interval to a pack. */
  #isTailSkipped = false;
  #arePacksFailing = false;
  #repairCount = 0;

  constructor(options: SessionOptions) {
    const { claimed, clock, retentionMs, limits, observer } = options;
    const { catalog, chain, end } = claimed;
    this.#options = options;
    this.#catalog = catalog;
    this.#tail = [...chain.objects];
    this.#tailEnd = this.#unsearchedEnd = chain.nextIndex;
    this.#listedEnd = this.#sweptEnd = catalog.head.packsEnd;
    this.#cleaner = new Cleaner({
      catalog,
      clock,
      retentionMs,
      lastAppendedAt: end?.appendedAt ?? clock.now(),
      pause: (bytes) =>
        this.#tasks.maintenance.pause((1_000 * bytes) / limits.rewriteBytesPerSecond),
      examinedPacksMax: limits.examinedPacksMax,
      onRewritten: (row) => {
        this.#count(row);
        observer.log("info", "archive.pack-rewritten", { first_index: row.before.index });
      },
      onErased: (ranges) => observer.log("info", "archive.erased", { ranges }),
      onExpired: (packs) => observer.log("info", "archive.packs-expired", { packs }),
    });
    this.#scrubber = new Scrubber({
      catalog,
      clock,
      tail: () => this.#tail.filter(({ nextIndex }) => nextIndex > this.#packsEnd),
      roundMs: limits.scrubRoundMs,
      onLost: (losses) => this.#lost(losses),
    });
    this.#tasks = {
      tail: this.#start("tail", () => this.#uploadTail()),
      packs: this.#start("packs", () => this.#uploadPacks()),
      maintenance: this.#start("maintenance", () => this.#maintain()),
      check: this.#start("check", () => this.#compare()),
    };
    if (chain.missingIndex !== undefined) this.#replaceTail();
    const tasks = Object.values(this.#tasks);
    if (options.scrubBytesPerSecond > 0)
      tasks.push(this.#start("scrub", (loop) => this.#scrub(loop)));
    tasks.push(this.#start("head", () => this.#confirm()));
    if (catalog.verifies)
      tasks.push((this.#verifier = this.#start("verify", () => this.#verify())));
    this.ended = Promise.all(tasks.map(({ ended }) => ended));
  }

  /** Uploads what is committed without waiting for the interval or a backoff. */
  hurry(): void {
    this.#tasks.tail.wake();
    this.#tasks.packs.wake();
  }

  /** The objects that are known to be missing or damaged. */
  get losses(): readonly Loss[] {
    return this.#scrubber.losses;
  }

  /** The losses in words. If this server cannot repair one, the error has its key. */
  get damage(): ProglogError | undefined {
    const { losses } = this;
    if (losses[0] === undefined) return undefined;
    const repairable = new Set(this.#repairs().map(({ lost }) => lost));
    const lasting = losses.filter(({ row }) => row?.kind === "pack" && !repairable.has(row));
    return damageOf(this.#catalog, losses, lasting);
  }

  /** Compares the listings with `head` at once. */
  check(): void {
    this.#checks.asked += 1;
    this.#tasks.check.wake();
  }

  /** Whether that comparison has ended, and everything that this server can repair is repaired. */
  get isWhole(): boolean {
    const isChecked = this.#checks.done === this.#checks.asked;
    const hasPages = !this.losses.some(({ page }) => page !== undefined);
    return isChecked && hasPages && this.#brokenTailEnd === 0 && this.#repairs().length === 0;
  }

  #start(name: SessionTask, step: (loop: BackgroundLoop) => Promise<number>): BackgroundLoop {
    const { clock, random, stop, limits } = this.#options;
    const onOutcome = (error: ProglogError | undefined): number | undefined => {
      if (isDeposed(error)) stop.abort(error);
      else this.#options.onOutcome(name, error);
      if (name === "packs") this.#arePacksFailing = error !== undefined;
      if (name === "packs" && this.#arePacksFailing && this.#isTailSkipped) this.#tasks.tail.wake();
      // Damage stays for long, and each attempt would download the pack again.
      const downloads = name === "maintenance" || name === "scrub";
      const waitsForRound = downloads && error !== undefined && isLasting(error);
      return waitsForRound ? limits.maintenanceIntervalMs : undefined;
    };
    const backoffMsMax = name === "head" ? limits.headPollMs : undefined;
    return startTask({ name, clock, random, signal: stop.signal, step, onOutcome, backoffMsMax });
  }

  get #packsEnd(): number {
    return this.#catalog.head.packsEnd;
  }

  /** The index after the last archived entry. */
  get #nextIndex(): number {
    return Math.max(this.#tailEnd, this.#packsEnd);
  }

  /** Shows a successor or an outage of the store before the next append does. */
  async #confirm(): Promise<number> {
    const { head, ports } = this.#catalog;
    await this.#catalog.confirm();
    // A start leaves an only copy alone without asking.
    if (head.isReserved && !head.isOnlyCopy) await answerQuestion(ports);
    return this.#options.limits.headPollMs;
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
    this.#tail.push(neededFor(row));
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
    this.#isTailSkipped = false;
    // A tail has no state before its entries, so a new archive and the part after a gap begin with a pack.
    if (from > commitIndex || this.#packsEnd === 0 || from < source.firstIndex) return undefined;
    if (source.segmentEnds(this.#packsEnd).length > limits.waitingSegmentsMax) return undefined;
    this.#isTailSkipped = this.#requestEarlyPack(commitIndex);
    if (this.#isTailSkipped) return undefined;
    const tail = await source.tail(from, commitIndex, stop.signal);
    return tail.named({ epoch: this.#catalog.head.epoch, serial: 0 });
  }

  /**
   * Asks for a pack if the new entries are large enough for one, so that they are uploaded only once.
   * Returns whether the tail can skip them. After a longer tail it cannot: the pack repeats those entries first.
   */
  #requestEarlyPack(commitIndex: number): boolean {
    const { source, limits } = this.#options;
    const { packs, verifies: mayTier } = this.#catalog;
    if (mayTier && packs.length >= limits.earlyPackRowsMax) return false;
    const sideBytes = packs.at(-1)?.sectionBytes.side ?? 0;
    const bytesMin = Math.max(limits.earlyPackBytesMin, limits.earlyPackSidesMin * sideBytes);
    const newBytes = source.bytesBetween(this.#nextIndex, commitIndex + 1);
    if (newBytes < bytesMin || this.#arePacksFailing) return false;
    this.#earlyEnd = commitIndex + 1;
    this.#tasks.packs.wake();
    return source.bytesBetween(this.#packsEnd, this.#nextIndex) <= newBytes;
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
        if (!this.#isTailSkipped) this.#tasks.tail.wake();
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
        return packOfTail(reading, last, tail, source.newState());
      });
    } catch (error) {
      undefinedIfDamaged(error);
      return undefined;
    }
  }

  /** The index up to which packs should be made now; below their end if none is due. */
  #lastIndexDue(): number {
    const { source, clock, limits } = this.#options;
    const { packs, head } = this.#catalog;
    const last = packs.at(-1);
    if (last === undefined || head.packsEnd < source.firstIndex) return source.commitIndex;
    const ageMs = clock.now() - last.after.appendedAt;
    const isTailLong =
      this.#tail.length >= limits.tailObjectsMax ||
      head.tails.length >= limits.tailEpochsMax ||
      ageMs >= limits.tailAgeMsMax;
    // Restores and new servers need the state in the last pack. The age limits a store that freezes each one at once.
    const isLastFrozen =
      ageMs >= limits.checkIntervalMs &&
      this.losses.some(({ row, error }) => row === last && isFrozen(error));
    // A pack that ends with a tail object replaces the whole tail.
    const replacesTail = isTailLong || isLastFrozen;
    const forcedEnd = Math.max(this.#earlyEnd, replacesTail ? this.#tailEnd : this.#forcedEnd);
    return Math.max(forcedEnd - 1, source.segmentEnds(head.packsEnd).at(-1) ?? 0);
  }

  #listed(): void {
    const { source, limits, onArchived } = this.#options;
    const { packs, head } = this.#catalog;
    for (const gap of gapsAfter(packs, this.#listedEnd)) this.#reportGap(gap, GAP_REASON);
    const hasPassedTail = head.packsEnd >= this.#tailEnd;
    this.#tail = this.#tail.filter(({ nextIndex }) => nextIndex > head.packsEnd);
    if (this.#brokenTailEnd > 0 && this.#brokenTailEnd <= head.packsEnd) {
      this.#brokenTailEnd = 0;
      this.#repaired({ object: "tail" });
    }
    this.#listedEnd = head.packsEnd;
    source.hold(head.packsEnd);
    onArchived(head.packsEnd - 1, packs.at(-1)?.after.appendedAt ?? 0);
    this.#verifier?.wake();
    if (hasPassedTail && !this.#isTailSkipped) this.#tasks.tail.wake();
    const hasForced = this.#forcedEnd > 0 && this.#forcedEnd <= head.packsEnd;
    if (hasForced) this.#forcedEnd = 0;
    if (hasForced || head.erasures.length >= limits.pendingErasuresMax)
      this.#tasks.maintenance.wake();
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

  /** Reads the next packs back, and states in `head` which ones the servers can rely on. */
  async #verify(): Promise<number> {
    const { clock, limits, beginsTiering, observer, reliance } = this.#options;
    const catalog = this.#catalog;
    await catalog.settle();
    if (!catalog.head.isOnlyCopy) {
      if (beginsTiering?.() !== true) return limits.packIntervalMs;
      await markOnlyCopy(catalog);
      observer.log("info", "archive.tiering-begun");
    }
    // The log may have copied the entries of a lost pack from another server.
    const repairCount = this.#repairs().length;
    if (repairCount > this.#repairCount) this.#tasks.maintenance.wake();
    this.#repairCount = repairCount;
    const { head, packs } = catalog;
    const lostRows = (): Row[] =>
      this.losses.flatMap(({ row }) => (row?.kind === "pack" ? row : []));
    const [known, listed] = [new Set(lostRows()), new Set(head.lostPacks)];
    const missed = reliance?.takeDoubted() ?? [];
    const isMissed = ({ before, after }: Row): boolean =>
      missed.some((index) => before.index <= index && index < after.index);
    // A former leader or a read has found these losses, or they have ended.
    const doubted = packs.filter(
      (row) => (listed.has(row.before.index) || isMissed(row)) && !known.has(row),
    );
    await this.#scrubber.readBack(doubted.map(keyOf));
    const untilMs = clock.monotonic() + limits.packIntervalMs;
    let { verifiedEnd } = head;
    for (const row of packs.filter(({ after }) => after.index > head.verifiedEnd)) {
      await this.#scrubber.readBack([keyOf(row)]);
      verifiedEnd = row.after.index;
      if (clock.monotonic() >= untilMs) break;
    }
    const lostPacks = lostRows().map(({ before }) => before.index);
    const isSame = verifiedEnd === head.verifiedEnd && lostPacks.join() === head.lostPacks.join();
    if (isSame) return limits.packIntervalMs;
    await catalog.update(() => ({ verifiedEnd, lostPacks }));
    return 0;
  }

  #lost(losses: readonly Loss[]): void {
    const fields = { objects: losses.length, reason: this.damage?.message ?? "" };
    this.#options.observer.log("error", "archive.damaged", fields);
    if (losses.some(({ key }) => key.startsWith(TAIL_PREFIX))) this.#replaceTail();
    this.#tasks.maintenance.wake();
  }

  /** The log is held from the end of the packs on, so it has all entries of the tail. */
  #replaceTail(): void {
    this.#forcedEnd = this.#brokenTailEnd = this.#tailEnd;
    this.#tasks.packs.wake();
  }

  #repairs(): Repair[] {
    // A repair deletes the pack that it replaces, and a frozen one can have more than the log.
    const lost = new Set(this.losses.flatMap(({ key, error }) => (isFrozen(error) ? [] : key)));
    const { source, reliance } = this.#options;
    return repairsOf(this.#catalog.packs, lost, source).filter(
      ({ fromIndex, end }) => reliance?.isCold(fromIndex, end.index - 1) !== true,
    );
  }

  /** Returns the first failure that a repetition would not end, so that it stops no other work. */
  async #repairAll(): Promise<ProglogError | undefined> {
    const catalog = this.#catalog;
    await catalog.settle();
    for (const { key, page } of this.losses) {
      if (page === undefined) continue;
      await catalog.restorePage(page);
      await this.#scrubber.readBack([key]);
      this.#repaired({ object: "page" });
    }
    const failures = new Map<string, ProglogError>();
    const next = (): Repair | undefined => this.#repairs().find(({ key }) => !failures.has(key));
    for (let due = next(); due !== undefined; due = next()) {
      const { fromIndex, lost, key } = due;
      try {
        const rows = await repair(catalog, this.#options.source, due);
        for (const row of rows) this.#count(row);
        const needs = Math.max(...rows.map((row) => row.needs));
        this.#repaired({ object: "pack", first_index: fromIndex, exact_from_index: needs });
        if (lost !== undefined && lost.before.index < fromIndex)
          this.#reportGap({ fromIndex: lost.before.index, toIndex: fromIndex - 1 }, LOST_REASON);
      } catch (error) {
        if (!(error instanceof ProglogError) || !isLasting(error)) throw error;
        failures.set(key, error);
      }
    }
    return [...failures.values()][0];
  }

  #repaired(fields: Fields): void {
    const { observer } = this.#options;
    observer.count("archive_repairs_total");
    observer.log("info", "archive.repaired", fields);
  }

  /** Repair, erasure, retention and the sweep. */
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
    const failure = await this.#repairAll();
    try {
      await this.#cleaner.clean();
    } catch (error) {
      // It may have met damage before the scrub.
      const key = error instanceof ProglogError ? error.details["key"] : undefined;
      if (key !== undefined && !this.losses.some((loss) => loss.key === key))
        await this.#scrubber.readBack([key]);
      throw error;
    }
    if (failure !== undefined) throw failure;
    return this.#nextRoundAtMs - clock.monotonic();
  }

  /** Asks for a pack if the tail has erasures, or is damaged. That pack wakes the maintenance. */
  async #packErasures(): Promise<void> {
    if (this.#unsearchedEnd > this.#packsEnd) {
      const { found, isWhole } = await tailErasures(this.#catalog);
      if (found.length > 0 || !isWhole)
        this.#erasuresEnd = Math.max(this.#erasuresEnd, this.#unsearchedEnd);
    }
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

function damageOf(
  { ports, head }: Catalog,
  all: readonly Loss[],
  lasting: readonly Loss[],
): ProglogError {
  const { location } = ports.store;
  const [{ key, row, error }, ...more] = (lasting.length > 0 ? lasting : all).toSorted(
    (a, b) => Number(isFrozen(a.error)) - Number(isFrozen(b.error)),
  ) as [Loss, ...Loss[]];
  const frozenCount = more.filter((loss) => isFrozen(loss.error)).length;
  const others = Object.entries({ lost: more.length - frozenCount, frozen: frozenCount })
    .map(([state, count]) => (count > 0 ? `, and ${count} more objects are ${state}` : ""))
    .join("");
  const state = isMissingObject(error) ? "missing" : "damaged";
  const what = `${key} in the archive ${location} is ${isFrozen(error) ? "frozen" : state}${others}`;
  if (isFrozen(error) && lasting.length > 0) {
    const text = `${what}: ${error.message}. New records are still archived. The leader notices a restored object within ten minutes`;
    return new ProglogError(error.code, text, { details: error.details });
  }
  if (lasting.length === 0 || row === undefined)
    return new ProglogError("DATA_LOSS", `${what}. The leader uploads the entries again`);
  const end = new Date(row.after.appendedAt).toISOString();
  const [failing, otherwise] = head.isOnlyCopy
    ? ["reads and restores", "wait for the repair if another server has the entries"]
    : ["restores", "use another location"];
  return new ProglogError(
    "DATA_LOSS",
    `${what}. The leader no longer has its entries, which end at ${end}, so ${failing} that need them fail. ` +
      `New records are still archived. Put the object back from a copy, or ${otherwise}. ` +
      "The leader notices a restored object at its next check, which can take ten minutes or more",
    { details: { key } },
  );
}

const LOST_REASON =
  "the pack with these entries is lost, and the log has deleted them. A restore cannot go to their time";
const GAP_REASON =
  "the log deleted these entries before they were in a pack. A restore cannot go to their time. " +
  "Records that they erase may stay in older packs until those expire";
