import { Deque, ownerOfDelayed, ProglogError, recordBytes } from "#base";
import type { DelayedRecord, DelayedRecords, Quota, Semaphore, TopicState } from "#base";
import type { Position } from "#groups/consumers/core";
import { failureOf, findPartition } from "#server/service";
import * as limits from "../limits.ts";
import type { Dependencies } from "../options.ts";
import { loadCron } from "./cron.ts";
import { PendingLog } from "./pending-log.ts";
import { decodePending } from "./stored.ts";
import type { Pending } from "./stored.ts";

/** What the topics of one leader share. */
export interface DelayHost {
  readonly deps: Dependencies;
  readonly reads: Semaphore;
  /** A topic holds a slot while it has due records in memory. */
  readonly fetches: Semaphore;
  readonly markerQuota: Quota;
  countPositions(change: number): void;
  /** The topic has work for a round. */
  wake(topic: DelayedTopic): void;
}

/** A due record. It has no content if it was erased or compacted away. */
export interface Fetched {
  readonly position: Position;
  readonly pending: Pending | undefined;
}

/** The pending records and the markers of one topic. It scans and reads between the rounds. */
export class DelayedTopic {
  readonly source: Pick<TopicState, "id" | "name">;
  readonly owner: string;
  readonly records: PendingLog;
  readonly markers: PendingLog;
  /** In the order of their release. Call `advance` when it is empty. */
  fetched: Deque<Fetched> = new Deque();
  readonly host: DelayHost;
  readonly #closing = new AbortController();
  readonly #logs: readonly PendingLog[];
  readonly #running = new Set<PendingLog | "fetch">();
  #hasSlot = false;
  #fetchCountMax: number = limits.fetchedRecordsFirst;
  #cancelTimer: (() => void) | undefined;
  #failure: { readonly message: string; readonly retryAtMs: number } | undefined;
  #lastErasure: number | undefined;

  constructor(host: DelayHost, source: TopicState, { name: topic, settings }: TopicState) {
    const { deps, reads, markerQuota } = (this.host = host);
    const owner = (this.owner = ownerOfDelayed(settings));
    const open = (partition: number, onResize: (change: number) => void): PendingLog => {
      const reader = findPartition(deps.topics, { topic, partition });
      const unsubscribe = reader.onCommit(() => this.advance());
      this.#closing.signal.addEventListener("abort", unsubscribe);
      return new PendingLog({ deps, reader, reads, owner, signal: this.#closing.signal, onResize });
    };
    this.source = source;
    this.records = open(0, (change) => host.countPositions(change));
    this.markers = open(1, (change) => markerQuota.add(owner, change));
    this.#logs = [this.records, this.markers];
  }

  get exists(): boolean {
    const { topics } = this.host.deps;
    const ids = [this.source.id, this.records.reader.topicId];
    return !this.#closing.signal.aborted && ids.every((id) => topics.withId(id) !== undefined);
  }

  /** Begins the scans and reads that are needed now. */
  advance(): void {
    const { deps, fetches } = this.host;
    const isFetching = this.#running.has("fetch") || this.fetched.length > 0;
    if (this.#hasSlot && !isFetching) {
      this.#hasSlot = false;
      fetches.release(this.owner);
    }
    this.#cancelTimer?.();
    if (!this.exists) return;
    for (const log of this.#logs) log.dropCommitted();
    if (deps.clock.monotonic() < (this.#failure?.retryAtMs ?? 0)) return;
    for (const log of this.#logs) if (log.needsLoad) this.#start(log, () => log.load());
    const { first } = this.records.table;
    if (isFetching || first === undefined || !this.#isCommitted(first.offset)) return;
    const waitMs = Math.ceil(first.atMs - deps.clock.now());
    if (waitMs <= 0) this.#start("fetch", () => this.#fetch());
    // Each sweep calls this again, so the timer follows a clock that jumps.
    else if (waitMs <= 2 * limits.consumerSweepMs)
      this.#cancelTimer = deps.clock.after(waitMs, () => this.advance());
  }

  async list(signal: AbortSignal | undefined): Promise<DelayedRecords> {
    const { records } = this;
    await records.until(() => records.hasScanned, signal);
    const { table, reader } = records;
    if (reader.lastErasure !== this.#lastErasure) table.dropErased((at) => reader.isErased(at));
    this.#lastErasure = reader.lastErasure;
    records.account();
    const { count, isComplete } = table;
    const next = table.earliest((_, listed) => listed < limits.delayedListedMax);
    const found = await records.read(
      next.filter(({ offset }) => this.#isCommitted(offset)),
      (cursor) => shown(cursor.timestampMs, decodePending(cursor)),
    );
    const listed = next.flatMap(({ offset }) => found.get(offset) ?? []);
    return { count, approximate: !isComplete, records: listed };
  }

  close(error: ProglogError): void {
    this.#closing.abort(error);
    for (const log of this.#logs) {
      log.notify(error);
      log.account(0);
    }
    this.fetched = new Deque();
    this.advance();
  }

  report({ code, message: reason }: ProglogError): void {
    const { observer } = this.host.deps;
    observer.count("delay_failures_total", 1);
    if (reason === this.#failure?.message) return;
    observer.log("error", "delay.failed", { topic: this.source.name, code, reason });
  }

  #isCommitted(offset: number): boolean {
    return offset < this.records.reader.highWatermark;
  }

  #start(task: PendingLog | "fetch", run: () => Promise<void>): void {
    if (this.#running.has(task)) return;
    this.#running.add(task);
    void run()
      .catch((caught: unknown) => this.#failed(failureOf(caught)))
      .then(() => {
        this.#running.delete(task);
        this.advance();
      });
  }

  /** Nothing is skipped: the unreadable records may include a cancellation. Other topics continue. */
  #failed({ code, message: reason }: ProglogError): void {
    if (!this.exists) return;
    const message = `the delayed records of "${this.source.name}", in ${this.records.reader.topic}, cannot be read: ${reason}`;
    const error = new ProglogError(code, message);
    this.report(error);
    this.#failure = { message, retryAtMs: this.host.deps.clock.monotonic() + limits.delayRetryMs };
    for (const log of this.#logs) log.notify(error);
  }

  async #fetch(): Promise<void> {
    const { deps, fetches } = this.host;
    await fetches.acquire(this.owner);
    this.#hasSlot = true;
    const nowMs = deps.clock.now();
    let bytes = 0;
    const due = this.records.table.earliest(({ atMs, offset, sizeBytes }, count) => {
      if (count === this.#fetchCountMax) return false;
      bytes += sizeBytes + limits.fetchedRecordBytes;
      return atMs <= nowMs && bytes <= limits.fetchedTopicBytesMax && this.#isCommitted(offset);
    });
    this.#fetchCountMax = Math.max(limits.fetchedRecordsFirst, limits.fetchGrowth * due.length);
    const found = await this.records.read(due, decodePending);
    if ([...found.values()].some(({ terms }) => terms.cron !== undefined)) await loadCron();
    if (!this.exists) return;
    for (const position of due)
      this.fetched.push({ position, pending: found.get(position.offset) });
    this.host.wake(this);
  }
}

function shown(atMs: number, { terms, record }: Pending): DelayedRecord {
  const { id, cron = "", timeZone = "", problem = "" } = terms;
  // As a stream, so that a character at the cut is left out.
  const textOf = (bytes: Uint8Array | null = null): string | null =>
    bytes &&
    new TextDecoder().decode(bytes.subarray(0, limits.delayedShownBytes), { stream: true });
  const [key, value] = [textOf(record.key), textOf(record.value)];
  return { id, atMs, key, value, sizeBytes: recordBytes(record), cron, timeZone, problem };
}
