import { ProglogError, systemClock } from "../../base/index.ts";
import type { Clock, Semaphore } from "../../base/index.ts";
import type { CommitLog } from "../commit-log.ts";
import { LinkedList } from "../linked-list.ts";
import { inflateRun } from "./inflate.ts";
import type { LargeBatches } from "./large-batches.ts";
import { PageCache } from "./page.ts";
import type { TailFormat } from "./page.ts";
import { TailReads } from "./reads.ts";
import { TailShare } from "./share.ts";
import type { TailGroup } from "./share.ts";
import { TailEntry, TailStream } from "./stream.ts";
import type { TailHost, TailOptions, TailSink } from "./stream.ts";

/**
 * All streams and calls that wait for the end of a partition, for every protocol. A commit moves them
 * to a queue. They are served for at most `limits.tailTurnMs` in one turn of the event loop, after
 * its input and output, so that ten thousand readers of one record do not delay other calls. A
 * record is encoded once for all readers with the same format, and read once for all readers at the
 * same offset.
 *
 * The first object is that of `default`. `of` returns those of other topics, which share its limits.
 */
export class Tails implements TailHost, TailGroup {
  readonly log: CommitLog;
  readonly reads: Readonly<Record<TailFormat["kind"], TailReads>>;
  readonly #share: TailShare;
  readonly #others: WeakMap<CommitLog, Tails>;
  readonly #waiting = new LinkedList<TailEntry>();
  readonly #held = new LinkedList<TailEntry>();
  readonly #formats = new Map<TailFormat, { cache: PageCache; streams: number }>();
  /** The streams and calls of this partition. */
  #count = 0;
  /** Ends the subscription to commits. */
  #unsubscribe: (() => void) | undefined;

  /** `schedule` runs a task after the input and output of this turn of the event loop. */
  constructor(
    log: CommitLog,
    clock: Clock = systemClock,
    schedule: (task: () => void) => void = (task) => void setImmediate(task),
    root?: { readonly share: TailShare; readonly others: WeakMap<CommitLog, Tails> },
  ) {
    this.log = log;
    this.#share = root?.share ?? new TailShare(clock, schedule);
    this.#others = root?.others ?? new WeakMap();
    this.reads = {
      records: new TailReads(log, this.#share.reads, inflateRun),
      batches: new TailReads(log, this.#share.reads, (batches) => ({
        batches,
        inflated: undefined,
      })),
    };
  }

  /** The readers of another partition of the same log. */
  of(log: CommitLog): Tails {
    if (log === this.log) return this;
    let tails = this.#others.get(log);
    if (tails === undefined) {
      const root = { share: this.#share, others: this.#others };
      tails = new Tails(log, undefined, undefined, root);
      this.#others.set(log, tails);
    }
    return tails;
  }

  /** The number of streams and calls that are served, in all partitions. */
  get count(): number {
    return this.#share.count;
  }

  get large(): LargeBatches {
    return this.#share.large;
  }

  /** Limits the reads of calls that request a single record. */
  get recordReads(): Semaphore {
    return this.#share.recordReads;
  }

  /**
   * Writes the log from `options.offset` on to the sink, until the stream is closed, reaches its
   * limit, or fails. Throws `RESOURCE_EXHAUSTED` above `limits.tailWaitersMax`, and after `close`
   * the error that was passed to it.
   */
  follow(sink: TailSink, options: TailOptions): TailStream {
    this.#admit();
    let format = this.#formats.get(options.format);
    if (format === undefined) {
      format = { cache: new PageCache(this.#share.pages, () => this.log.erasures), streams: 0 };
      this.#formats.set(options.format, format);
    }
    format.streams += 1;
    const stream = new TailStream(this, format.cache, sink, options);
    this.ready(stream);
    return stream;
  }

  /** Resolves when the record at `offset` can be read. */
  async waitFor(offset: number, signal?: AbortSignal): Promise<void> {
    if (offset < this.log.highWatermark) return;
    signal?.throwIfAborted();
    this.#admit();
    await new Promise<void>((resolve, reject) => {
      this.wait(new OffsetWaiter(this, { offset, signal, resolve, reject }));
    });
  }

  /**
   * Ends all entries that wait for new records with this error, in all partitions. New ones are
   * still accepted.
   */
  dismiss(error: ProglogError): void {
    for (const group of [...this.#share.groups]) group.endWaiting(error);
  }

  /** Ends all entries of all partitions with this error, and rejects new ones with it. */
  close(error: ProglogError): void {
    this.#share.close(error);
  }

  // The methods of `TailGroup`, for this partition.

  endWaiting(error: ProglogError): void {
    endAll(this.#waiting, error);
  }

  end(error: ProglogError): void {
    for (const list of [this.#waiting, this.#held]) endAll(list, error);
  }

  // The methods of `TailHost`, for the entries.

  wait(entry: TailEntry): void {
    this.#waiting.push(entry);
  }

  ready(entry: TailEntry): void {
    this.#share.ready(entry);
  }

  hold(entry: TailEntry): void {
    this.#held.push(entry);
  }

  forget(entry: TailEntry): void {
    entry.unlink();
    this.#share.leave();
    this.#count -= 1;
    if (this.#count === 0) {
      this.#unsubscribe?.();
      this.#share.groups.delete(this);
    }
    if (!(entry instanceof TailStream)) return;
    const format = this.#formats.get(entry.format);
    if (format === undefined || --format.streams > 0) return;
    format.cache.clear();
    this.#formats.delete(entry.format);
  }

  turnIsOver(): boolean {
    return this.#share.turnIsOver();
  }

  shares(format: TailFormat): boolean {
    return (this.#formats.get(format)?.streams ?? 0) > 1;
  }

  #admit(): void {
    this.#share.admit();
    this.#count += 1;
    if (this.#count > 1) return;
    this.#share.groups.add(this);
    this.#unsubscribe = this.log.onCommit(() => this.#share.readyAll(this.#waiting));
  }
}

function endAll(list: LinkedList<TailEntry>, error: ProglogError): void {
  for (let entry = list.shift(); entry !== undefined; entry = list.shift()) entry.fail(error);
}

interface OffsetWait {
  readonly offset: number;
  readonly signal: AbortSignal | undefined;
  readonly resolve: () => void;
  readonly reject: (error: ProglogError) => void;
}

class OffsetWaiter extends TailEntry {
  readonly #tails: Tails;
  readonly #wait: OffsetWait;
  readonly #onAbort = (): void => this.fail(ProglogError.from(this.#wait.signal?.reason));

  constructor(tails: Tails, wait: OffsetWait) {
    super();
    this.#tails = tails;
    this.#wait = wait;
    wait.signal?.addEventListener("abort", this.#onAbort);
  }

  override turn(): void {
    try {
      if (this.#wait.offset >= this.#tails.log.highWatermark) {
        this.#tails.wait(this);
        return;
      }
    } catch (deleted) {
      this.fail(ProglogError.from(deleted));
      return;
    }
    this.#end();
    this.#wait.resolve();
  }

  override fail(error: ProglogError): void {
    this.#end();
    this.#wait.reject(error);
  }

  #end(): void {
    this.#wait.signal?.removeEventListener("abort", this.#onAbort);
    this.#tails.forget(this);
  }
}
