/**
 * Implements `topic.table()` for both clients.
 *
 * One stream follows the topic. The stream cannot show that the table is up to date, because the last offsets may have
 * no record, and its server may be partitioned from the cluster. So the table also runs _checks_. A check fetches the
 * end offsets with a linearizable read, and reads up to them if the stream is behind. The stream and the check each
 * skip records that the other has applied.
 *
 * The table must read each tombstone before compaction removes it, or the deleted key would stay in the table. Any
 * unread tombstone was appended after the last successful check began, and is retained for `delete.retention.ms`. The
 * table therefore reloads if half of that time passes before the next check succeeds.
 *
 * If retention has removed a key's last record, a check deletes that key, because a newly opened table would not have
 * it. After an erasure, the check reloads the table, because no record says which key has lost its value.
 */
import {
  backoffMs,
  bindContext,
  compactedEndOf,
  describeValue,
  keepAlive,
  limits,
  type LinkedTable,
  printable,
  ProglogError,
  readError,
  reading,
  sleep,
  throwIfAborted,
  tombstoneMsOf,
  type TopicInfo,
  unknownOptions,
  unlessAborted,
} from "#base";
import { isTemporary, notDecoded } from "../temporary-failure.ts";
import { describeError } from "../worker/error-text.ts";
import { KeptRecord, nameOfKey, Rows } from "./rows.ts";
import type {
  DecodingTableOptions,
  SourceRecord,
  Table,
  TableListener,
  TableOptions,
  TableSource,
  TopicEnds,
} from "./types.ts";

type Options<Value> = TableOptions & Partial<DecodingTableOptions<Value>>;

const OPTIONS: Readonly<Record<keyof Options<unknown>, true>> = {
  bytesMax: true,
  decode: true,
  onError: true,
  signal: true,
};

/** Resolves when the table has all records that were acknowledged before the call. */
export async function openTable<Value>(
  source: TableSource,
  options: Options<Value>,
): Promise<Table<Value>> {
  checkOptions(options);
  const table = new LiveTable(source, options);
  try {
    await table.sync(options);
  } catch (error) {
    await table.close();
    throw error;
  }
  return table;
}

/** Throws `INVALID_ARGUMENT` if `topic()` was given a partition number. */
export function checkTablePartition(partition: number | undefined): void {
  if (partition === undefined) return;
  throw invalid(
    `a table covers all partitions of its topic: remove { partition: ${partition} } from topic()`,
  );
}

function checkOptions(options: Options<unknown>): void {
  const problem = unknownOptions("table()", options, OPTIONS);
  if (problem !== undefined) throw invalid(problem);
  const { bytesMax = 1 } = options;
  if (typeof bytesMax !== "number" || !(bytesMax > 0)) {
    throw invalid(`bytesMax must be a number above 0, not ${describeValue(bytesMax)}`);
  }
  for (const name of ["decode", "onError"] as const) {
    const given: unknown = options[name] ?? undefined;
    if (given !== undefined && typeof given !== "function") {
      throw invalid(`${name} must be a function`);
    }
  }
}

function invalid(message: string): ProglogError {
  return readError(new ProglogError("INVALID_ARGUMENT", message));
}

/**
 * A reading of both clocks, because the monotonic clock can stop while a computer sleeps, and the wall clock can be set
 * back.
 */
type Moment = readonly [wallMs: number, monotonicMs: number];

interface Check extends TopicEnds {
  readonly began: Moment;
}

class LiveTable<Value> implements Table<Value> {
  readonly #source: TableSource;
  readonly #options: Options<Value>;
  /** Maps each listener to its bound form. */
  readonly #listeners = new Map<TableListener<Value>, TableListener<Value>>();
  readonly #stop = new AbortController();
  readonly #release = keepAlive();
  readonly #link: LinkedTable;
  #rows: Rows<Value>;
  /** The last successful check. */
  #checked: Check | undefined;
  /**
   * The topic epoch from the server's first response. Every read sends this epoch, so the read fails if the topic has
   * been deleted and recreated.
   */
  #topicEpoch: number | undefined;
  #mustLoad = true;
  #failure: ProglogError | undefined;
  /**
   * A check of the table against the topic's end offsets (see the top of this file) that is queued but has not started.
   * Concurrent `sync` calls all wait for this one check.
   */
  #nextCheck: Promise<void> | undefined;
  /** Resolves once all queued and running checks have finished, even if they fail. */
  #checks: Promise<void> = Promise.resolve();
  #follower: { readonly stop: AbortController; readonly done: Promise<void> } | undefined;
  #cancelTimer: (() => void) | undefined;
  readonly #warned = new Set<string>();
  #hasKeyless = false;
  /** Whether an erased record has arrived since the last check began. */
  #hasSeenErased = false;
  declare [Symbol.asyncDispose]: () => Promise<void>;

  constructor(source: TableSource, options: Options<Value>) {
    this.#source = source;
    const { bytesMax, decode, onError } = options;
    this.#options = {
      bytesMax,
      ...(decode && { decode: bindContext(decode) }),
      onError: onError && bindContext(onError),
    };
    this.#rows = this.#newRows();
    const position = (): readonly number[] => this.#rows.position;
    this.#link = { topic: source.topic, position, sync: () => this.sync() };
    source.testServer?.tables?.add(this.#link);
    // Some browsers lack `Symbol.asyncDispose`.
    if (typeof Symbol.asyncDispose === "symbol") this[Symbol.asyncDispose] = () => this.close();
  }

  get size(): number {
    return this.#byKey.size;
  }

  get(key: string | Uint8Array): Value | undefined {
    return this.#byKey.get(nameOfKey(key))?.value;
  }

  has(key: string | Uint8Array): boolean {
    return this.#byKey.has(nameOfKey(key));
  }

  keys(): IterableIterator<string> {
    return this.#byKey.keys();
  }

  *values(): IterableIterator<Value> {
    for (const [, value] of this.entries()) yield value;
  }

  *entries(): IterableIterator<[string, Value]> {
    for (const [key, { value }] of this.#byKey) yield [key, value];
  }

  [Symbol.iterator](): IterableIterator<[string, Value]> {
    return this.entries();
  }

  forEach(visit: (value: Value, key: string) => void): void {
    for (const [key, value] of this.entries()) visit(value, key);
  }

  /** Makes Node's `console.log` show the table's contents. By default it omits private fields, and shows nothing. */
  [Symbol.for("nodejs.util.inspect.custom")](): unknown {
    return this.#failure ?? new Map(this.entries());
  }

  onChange(listener: TableListener<Value>): () => void {
    if (typeof listener !== "function") throw invalid("the listener must be a function");
    this.#listeners.set(listener, bindContext(listener));
    return () => void this.#listeners.delete(listener);
  }

  sync({ signal }: Pick<TableOptions, "signal"> = {}): Promise<void> {
    return reading(() => {
      throwIfAborted(signal);
      return unlessAborted(this.#requestCheck(), signal);
    });
  }

  async close(): Promise<void> {
    const follower = this.#follower;
    this.#end();
    await Promise.all([this.#checks, follower?.done]);
  }

  get #byKey(): Rows<Value>["byKey"] {
    if (this.#failure !== undefined) throw this.#failure;
    return this.#rows.byKey;
  }

  get #hasEnded(): boolean {
    return this.#stop.signal.aborted;
  }

  #newRows(): Rows<Value> {
    return new Rows(this.#source.topic, this.#options.bytesMax ?? limits.tableBytesMax);
  }

  #requestCheck(): Promise<void> {
    if (this.#nextCheck !== undefined) return this.#nextCheck;
    const check = this.#checks.then(async () => {
      this.#nextCheck = undefined;
      try {
        await this.#check();
      } catch (caught) {
        const error = readError(caught);
        const wasOpen = !this.#hasEnded;
        this.#handleError(error);
        if (wasOpen) throw error;
        throw this.#failure ?? readError(new ProglogError("CLOSED", "the table is closed"));
      }
    });
    this.#nextCheck = check;
    this.#checks = check.catch(() => undefined);
    return check;
  }

  async #check(): Promise<void> {
    const { signal } = this.#stop;
    signal.throwIfAborted();
    const began = this.#now();
    this.#hasSeenErased = false;
    const applied = [...this.#rows.position];
    const topic = await this.#ends();
    // If the table is ahead of the log, the log was restored from an older copy, so reload.
    if (applied.some((next, partition) => next > (topic.ends[partition] ?? 0))) {
      this.#mustLoad = true;
    }
    const known = this.#checked?.lastErasures ?? [];
    if (topic.lastErasures.some((last, partition) => last > 0 && last !== known[partition])) {
      this.#mustLoad = true;
    }
    const isOutdated = (): boolean => this.#mustLoad || this.#mayMissTombstones(topic);
    if (!isOutdated()) this.#mustLoad = !(await this.#readTo(topic, this.#rows));
    if (isOutdated()) await this.#load(topic);
    signal.throwIfAborted();
    for (const [key, { value }] of this.#rows.deleteBelow(topic.starts)) {
      this.#changed(key, undefined, value);
    }
    // A listener may have closed the table.
    if (this.#hasEnded) return;
    this.#checked = { began, ...topic };
    this.#follower ??= this.#follow();
    const { tableCheckMsMin, tableCheckMsMax } = limits;
    const waitMs = this.#isCheckUrgent() ? 0 : Math.min(topic.tombstoneMs / 4, tableCheckMsMax);
    this.#checkAfter(Math.max(tableCheckMsMin, waitMs));
  }

  /** This is a method because TypeScript would otherwise keep the field's narrowed type across an `await`. */
  #isCheckUrgent(): boolean {
    return this.#hasSeenErased;
  }

  async #ends(): Promise<TopicEnds> {
    const topic = await this.#source.ends(this.#stop.signal);
    this.#topicEpoch ??= topic.topicEpoch;
    if (topic.topicEpoch === this.#topicEpoch) return topic;
    const message = `the topic "${this.#source.topic}" was deleted and recreated: open the table again`;
    throw new ProglogError("UNKNOWN_LOG", message);
  }

  #mayMissTombstones({ ends, tombstoneMs }: TopicEnds): boolean {
    const last = this.#checked;
    if (last === undefined) return false;
    const isLate = this.#msSince(last.began) > Math.min(tombstoneMs, last.tombstoneMs) / 2;
    return isLate && ends.some((end, partition) => end > (last.ends[partition] ?? 0));
  }

  /** Reads up to the topic's end offsets. Returns false if needed records were removed before they could be read. */
  async #readTo(topic: TopicEnds, rows: Rows<Value>): Promise<boolean> {
    const lacks = (ends: readonly number[]): boolean =>
      ends.some((end, partition) => !rows.covers(partition, end - 1));
    let { ends } = topic;
    for (let attempt = 0; attempt < limits.tableLoadAttemptsMax; attempt++) {
      const isBehind = lacks(ends);
      try {
        if (isBehind) await this.#read(rows, false, this.#stop.signal);
      } catch (error) {
        if (ProglogError.from(error).code === "OFFSET_OUT_OF_RANGE") return false;
        throw error;
      }
      for (const [partition, end] of ends.entries()) rows.advance(partition, end);
      if (!isBehind || topic.tombstoneMs === Infinity) return true;
      // During the read, compaction may have removed a key's record in favor of a newer record beyond the read's end
      // offset. The table would then have neither record. So if compaction has passed that offset, read on to the new
      // end.
      const later = await this.#ends();
      if (!lacks(later.compactedTo)) return true;
      ({ ends } = later);
    }
    return false;
  }

  /** Reloads the table. Until the new rows are complete, lookups use the previous rows. */
  async #load(topic: TopicEnds): Promise<void> {
    const { tombstoneMs } = topic;
    this.#mustLoad = true;
    // Stop the stream that updates the old rows. Otherwise the old rows could get ahead of the rows being loaded, and
    // keys would revert to older values when the new rows replace them.
    this.#follower?.stop.abort();
    await this.#follower?.done;
    let { compactedTo } = topic;
    for (let attempt = 0; attempt < limits.tableLoadAttemptsMax; attempt++) {
      const began = this.#now();
      const rows = this.#newRows();
      if (!(await this.#readTo(topic, rows))) continue;
      if (this.#msSince(began) > tombstoneMs) {
        // If compaction ran during so long a load, it may have removed the tombstone of a value that was already read.
        const before = compactedTo;
        ({ compactedTo } = await this.#ends());
        if (compactedTo.some((end, partition) => end !== before[partition])) continue;
      }
      this.#mustLoad = false;
      this.#replaceRows(rows);
      return;
    }
    const message = `the records of "${this.#source.topic}" are being removed faster than the table can read them: raise the topic's retention or delete.retention.ms`;
    throw new ProglogError("UNAVAILABLE", message);
  }

  #replaceRows(rows: Rows<Value>): void {
    const previous = this.#rows.byKey;
    this.#rows = rows;
    if (this.#listeners.size === 0) return;
    for (const [key, { value }] of previous) {
      if (!rows.byKey.has(key)) this.#changed(key, undefined, value);
    }
    for (const [key, { value, partition, offset }] of rows.byKey) {
      const row = previous.get(key);
      if (row?.partition !== partition || row.offset !== offset) {
        this.#changed(key, value, row?.value);
      }
    }
  }

  #follow(): { readonly stop: AbortController; readonly done: Promise<void> } {
    const stop = new AbortController();
    const ended = (caught: unknown = new ProglogError("UNAVAILABLE", "the stream ended")): void => {
      this.#follower = undefined;
      if (!stop.signal.aborted) this.#handleError(readError(caught));
    };
    return { stop, done: this.#read(this.#rows, true, stop.signal).then(ended, ended) };
  }

  async #read(rows: Rows<Value>, follow: boolean, signal: AbortSignal): Promise<void> {
    const range = { from: [...rows.position], follow, signal };
    for await (const record of this.#source.records(range, this.#topicEpoch)) {
      const { partition, offset } = record;
      if (rows.covers(partition, offset)) continue;
      const decoded = this.#decode(record, signal, 1);
      const value = decoded instanceof Promise ? await decoded : decoded;
      signal.throwIfAborted();
      if (rows.covers(partition, offset)) continue;
      rows.advance(partition, offset + 1);
      this.#apply(rows, record, value);
    }
  }

  #apply(rows: Rows<Value>, record: SourceRecord, value: Value | undefined): void {
    if (record.key === null) {
      // Erasure leaves a record with neither key nor value. If this record was a tombstone, the table cannot tell which
      // key to delete. Schedule an early check, which reloads the table if there was an erasure.
      if (record.value === null && this.#follower !== undefined && !this.#hasSeenErased) {
        this.#hasSeenErased = true;
        this.#checkAfter(limits.tableCheckMsMin);
      }
      if (record.value === null || this.#hasKeyless) return;
      this.#hasKeyless = true;
      this.#report(
        unusable(record, "has no key, so the table skips it and all other records without a key"),
      );
      return;
    }
    const key = nameOfKey(record.key);
    const previous = rows.byKey.get(key)?.value;
    if (rows.put(key, record, value) && rows === this.#rows) this.#changed(key, value, previous);
  }

  /**
   * Decodes a record's value. For an invalid value it returns undefined, which deletes the key. Keeping the previous
   * value would disagree with a table that is opened after compaction has removed that value.
   *
   * Temporary failures are retried. If all attempts fail, the read fails, and the next check resumes at this record.
   */
  #decode(
    record: SourceRecord,
    signal: AbortSignal,
    attempt: number,
  ): Value | undefined | Promise<Value | undefined> {
    if (record.key === null || record.value === null) return undefined;
    const kept = new KeptRecord(record, record.key, record.value);
    const { decode } = this.#options;
    if (decode === undefined) return kept as Value;
    const failed = (cause: unknown): Promise<Value | undefined> | undefined => {
      if (!isTemporary(cause)) {
        const problem = `is invalid, so its key is absent from the table: ${describeError(cause)}`;
        this.#report(unusable(record, problem, cause));
        return undefined;
      }
      if (attempt >= limits.retryAttemptsMax) throw notDecoded(record, cause);
      const delayMs = backoffMs(attempt, limits.retryDelayMsMin, limits.retryDelayMsMax);
      return sleep(this.#source.clock, delayMs, signal).then(() => {
        signal.throwIfAborted();
        return this.#decode(record, signal, attempt + 1);
      });
    };
    try {
      const value = decode(kept);
      return isThenable(value) ? Promise.resolve(value).catch(failed) : value;
    } catch (cause) {
      return failed(cause);
    }
  }

  #changed(key: string, value: Value | undefined, previous: Value | undefined): void {
    for (const listener of this.#listeners.values()) {
      try {
        listener(key, value, previous);
      } catch (cause) {
        const message = `an onChange listener threw ${describeError(cause)}`;
        this.#report(new ProglogError("INTERNAL", message, { cause }));
      }
    }
  }

  #handleError(error: ProglogError): void {
    // Before the first check has succeeded, `openTable` rejects with the error.
    if (this.#hasEnded || this.#checked === undefined) return;
    if (error.code === "CLOSED") {
      this.#end();
      return;
    }
    const isOvertaken = error.code === "OFFSET_OUT_OF_RANGE";
    if (isOvertaken || error.retryable) {
      this.#mustLoad ||= isOvertaken;
      this.#checkAfter(limits.tableCheckMsMin);
    } else {
      this.#failure = error;
      this.#rows = this.#newRows();
      this.#end();
    }
    if (!isOvertaken) this.#report(error);
  }

  #checkAfter(ms: number): void {
    this.#cancelTimer?.();
    this.#cancelTimer = this.#source.clock.after(ms, () => void this.#requestCheck());
  }

  #end(): void {
    this.#stop.abort();
    this.#follower?.stop.abort();
    this.#cancelTimer?.();
    this.#release();
    this.#source.testServer?.tables?.delete(this.#link);
  }

  #report(error: ProglogError): void {
    const { onError } = this.#options;
    try {
      if (onError !== undefined) onError(readError(error));
      else this.#warn(error === this.#failure ? "ended" : error.code, error.message);
    } catch (thrown) {
      this.#warn("onError", `onError threw ${describeError(thrown)}`);
    }
  }

  /** Warns only once per kind, because a topic can have millions of invalid records. */
  #warn(kind: string, text: string): void {
    if (this.#warned.has(kind)) return;
    this.#warned.add(kind);
    this.#source.warn(`table of "${this.#source.topic}": ${printable(text)}`);
  }

  #now(): Moment {
    const { clock } = this.#source;
    return [clock.now(), clock.monotonic()];
  }

  #msSince([wallMs, monotonicMs]: Moment): number {
    const { clock } = this.#source;
    return Math.max(clock.now() - wallMs, clock.monotonic() - monotonicMs);
  }
}

/** Avoids `instanceof`, because under Jest a promise can belong to another realm. */
function isThenable<T>(value: T | Promise<T>): value is Promise<T> {
  return typeof (value as Partial<Promise<T>> | null | undefined)?.then === "function";
}

function unusable(
  { partition, offset }: SourceRecord,
  problem: string,
  cause?: unknown,
): ProglogError {
  const message = `the record at offset ${offset} of partition ${partition} ${problem}`;
  const details = { partition: String(partition), offset: String(offset) };
  return new ProglogError("INVALID_ARGUMENT", message, { cause, details });
}

/**
 * Builds `TopicEnds` from server responses. `offsets` must come from a linearizable read. `description` is undefined
 * for the `default` topic.
 */
export function topicEndsOf(
  offsets: readonly {
    readonly lowest: number;
    readonly next: number;
    readonly lastErasure?: number | undefined;
  }[],
  topicEpoch: number | undefined,
  description: TopicInfo | undefined,
): TopicEnds {
  return {
    starts: offsets.map(({ lowest }) => lowest),
    ends: offsets.map(({ next }) => next),
    compactedTo: description?.partitions.map(compactedEndOf) ?? [],
    lastErasures: offsets.map(({ lastErasure = 0 }) => lastErasure),
    topicEpoch,
    tombstoneMs: tombstoneMsOf(description),
  };
}
