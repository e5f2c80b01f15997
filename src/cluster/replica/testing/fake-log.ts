import { ProglogError, soleVoter } from "#base";
import type { ReclaimStatus } from "#base";
import {
  CommittedTopics,
  decodeLogStart,
  ENTRY_TYPE,
  nextAppendedAt,
  TopicTable,
} from "#storage/log";
import type {
  Entry,
  HardState,
  LogStart,
  ReadEntriesOptions,
  SideState,
  TermRun,
} from "#storage/log";
import type { ReplicaLog } from "../dependencies.ts";

interface PendingSync {
  readonly length: number;
  readonly resolve: () => void;
  readonly reject: (error: ProglogError) => void;
}

/** A log in memory whose fsyncs end when the test ends them. */
export class FakeLog implements ReplicaLog {
  readonly entries: Entry[] = [];
  readonly state: SideState;
  readonly savedHardStates: Pick<HardState, "term" | "vote">[] = [];
  /** Fsyncs end immediately. */
  automatic = true;
  refusal: ProglogError | undefined;
  readonly sizeBytes = 0;
  syncCount = 0;
  startedAt: LogStart[] = [];
  planned: LogStart | undefined;
  /** No batches are cached; they are read from disk. */
  isCold = false;
  /** Offsets that were read from disk. */
  readonly readOffsets: number[] = [];
  /** Disk reads wait for this promise and fail with it. */
  diskRead: Promise<void> = Promise.resolve();
  /** The number of remaining segments that the next `startAt` returns. */
  segmentsLeft = 0;

  #durable = 0;
  #hardState: HardState = {
    term: 1,
    vote: 7,
    configuration: soleVoter({ replicaId: 7, name: "one" }),
    configurationIndex: 0,
    installing: 0,
    damaged: false,
  };
  #logStart: LogStart = { index: 1, offset: 0, retentionBytes: 0, retentionMs: 0 };
  #pending: PendingSync[] = [];
  #failure: ProglogError | undefined;
  #changed: (() => void)[] = [];

  constructor(state: SideState) {
    this.state = state;
  }

  commitIndex = 0;
  readonly firstIndex = 1;
  readonly damage: ReplicaLog["damage"] = [];
  readonly tailDamage: ReplicaLog["damage"] = [];
  readonly hiddenDamage: ReplicaLog["damage"] = [];
  readonly space: ReplicaLog["space"] = { freeBytes: Infinity, reserveBytes: 0 };

  get lastIndex(): number {
    return this.entries.length;
  }
  get lastTerm(): number {
    return this.entries.at(-1)?.term ?? 0;
  }
  get lastAppendedAt(): number {
    return this.entries.at(-1)?.appendedAt ?? 0;
  }
  get nextOffset(): number {
    return nextOffset(this.entries.at(-1));
  }
  get lowestOffset(): number {
    return this.startedAt.at(-1)?.offset ?? 0;
  }
  get syncedIndex(): number {
    return this.#durable;
  }
  get syncedOffset(): number {
    return nextOffset(this.entries[this.#durable - 1]);
  }
  get hardState(): HardState {
    return this.#hardState;
  }
  get control(): ReplicaLog["control"] {
    const { configuration, configurationIndex } = this.#hardState;
    const raised = this.entries.findLast(({ type }) => type === ENTRY_TYPE.featureLevel);
    const featureLevel = raised?.payload[0] ?? 0;
    return {
      configuration,
      configurationIndex,
      featureLevel,
      logStart: this.#logStart,
      topicBytes: 0,
    };
  }

  readonly topics = new TopicTable();
  readonly committedTopics = new CommittedTopics();

  partition(): never {
    throw new Error("this log does not read topics");
  }

  conflictWith(): undefined {
    return undefined;
  }

  append(entry: Entry): void {
    if (this.#failure !== undefined) throw this.#failure;
    if (entry.index !== this.lastIndex + 1) throw new Error(`index ${entry.index} is not the next`);
    if (entry.baseOffset !== this.nextOffset) throw new Error("offsets have no gaps");
    const { appendedAt } = entry;
    if (appendedAt !== nextAppendedAt(appendedAt, this.lastAppendedAt))
      throw new Error("timestamps never decrease");
    if (entry.term < this.lastTerm) throw new Error("terms never decrease");
    this.entries.push(entry);
    this.state.apply(entry);
    this.topics.apply(entry);
    this.committedTopics.appended(entry);
    if (entry.type === ENTRY_TYPE.logStart) this.#logStart = decodeLogStart(entry.payload);
  }

  sync(): Promise<void> {
    this.syncCount += 1;
    if (this.#failure !== undefined) return Promise.reject(this.#failure);
    if (this.#durable === this.entries.length) return Promise.resolve();
    if (this.automatic) {
      this.#durable = this.entries.length;
      return Promise.resolve();
    }
    return new Promise((resolve, reject) => {
      this.#pending.push({ length: this.entries.length, resolve, reject });
      for (const tell of this.#changed) tell();
      this.#changed = [];
    });
  }

  /** Resolves when an fsync is pending. */
  async syncBegun(): Promise<void> {
    while (this.#pending.length === 0) {
      await new Promise<void>((resolve) => this.#changed.push(resolve));
    }
  }

  endSync(): void {
    for (const { length, resolve } of this.#pending.splice(0)) {
      this.#durable = length;
      resolve();
    }
  }

  /** Simulates a full disk: undurable entries are lost, except the first `kept`. */
  takeBack(kept = 0): void {
    this.#durable += kept;
    this.entries.length = this.#durable;
    this.state.restore(new Uint8Array(0));
    for (const entry of this.entries) this.state.apply(entry);
    const error = new ProglogError("RESOURCE_EXHAUSTED", "the disk is full", { notAppended: true });
    for (const { reject } of this.#pending.splice(0)) reject(error);
  }

  /** Simulates a failed write: the log accepts no more entries. */
  die(): void {
    this.#failure = new ProglogError("STORAGE_FAILED", "the disk does not respond");
    for (const { reject } of this.#pending.splice(0)) reject(this.#failure);
  }

  setCommitIndex(index: number): void {
    this.committedTopics.commit(index);
    this.commitIndex = index;
  }

  admission(): ProglogError | undefined {
    return this.refusal;
  }

  async saveHardState(next: Omit<HardState, "installing">): Promise<void> {
    await Promise.resolve();
    this.savedHardStates.push({ term: next.term, vote: next.vote });
    this.#hardState = { ...next, installing: 0 };
  }

  termRuns(): Promise<TermRun[]> {
    const runs: TermRun[] = [{ fromIndex: 0, term: 0 }];
    for (const { index, term } of this.entries) {
      if (runs.at(-1)?.term !== term) runs.push({ fromIndex: index, term });
    }
    return Promise.resolve(runs);
  }

  readEntries(fromIndex: number, { toIndex }: ReadEntriesOptions): Promise<Entry[]> {
    return Promise.resolve(this.entries.slice(fromIndex - 1, toIndex));
  }

  lastConfiguration(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  prefixMarker(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  repair(): Promise<boolean> {
    return Promise.resolve(false);
  }

  reset(): Promise<void> {
    return Promise.reject(new Error("a sole voter receives no marker"));
  }

  truncateBack(): Promise<void> {
    return Promise.reject(new Error("a sole voter truncates nothing"));
  }

  async readBatches(
    offset: number,
    options: { maxBytes: number; limitOffset: number },
  ): Promise<Uint8Array[]> {
    this.readOffsets.push(offset);
    await this.diskRead;
    if (offset >= this.lowestOffset) return this.#batches(offset, options);
    throw new ProglogError("OFFSET_OUT_OF_RANGE", `${offset} was deleted`);
  }

  readCached(
    offset: number,
    options: { maxBytes: number; limitOffset: number },
  ): Uint8Array[] | undefined {
    return this.isCold ? undefined : this.#batches(offset, options);
  }

  #batches(offset: number, options: { limitOffset: number }): Uint8Array[] {
    return this.entries
      .filter(({ recordCount, baseOffset }) => recordCount > 0 && baseOffset + recordCount > offset)
      .filter(({ baseOffset }) => baseOffset < options.limitOffset)
      .map(({ payload }) => payload);
  }

  offsetAtTime(timestampMs: number): Promise<number | undefined> {
    const found = this.entries.find((e) => e.recordCount > 0 && e.appendedAt >= timestampMs);
    return Promise.resolve(found?.baseOffset);
  }

  planRetention(): LogStart | undefined {
    return this.planned;
  }

  get tiering(): ReplicaLog["tiering"] {
    const cold = { indexBytes: 0, coldBytes: 0, coldSegments: 0, lostSegments: 0, evictions: 0 };
    const fetched = { fetches: 0, failedFetches: 0, fetchedBytes: 0, fetchSeconds: 0 };
    const start = { index: 0, offset: 0, term: 0, appendedAt: 0 };
    const local = { start, topicsBefore: () => Promise.resolve(undefined) };
    return {
      status: { limitBytes: 0, localBytes: this.sizeBytes, ...cold, ...fetched },
      localFrom: () => local,
      hasArchive: false,
      awaitsOthers: false,
      doubt: () => undefined,
      copyLostFrom: () => undefined,
    };
  }

  get reclaimStatus(): ReclaimStatus {
    return { reclaimableBytes: 0, reclaimedBytes: 0, pendingErasures: 0 };
  }

  planTopicRemovals(): Promise<never[]> {
    return Promise.resolve([]);
  }

  planBatchRemovals(): Promise<never[]> {
    return Promise.resolve([]);
  }

  olderThan(): never {
    throw new Error("this log does not compact topics");
  }

  planExpiry(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  planTotalCut(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  findTopicFront(): Promise<void> {
    return Promise.resolve();
  }

  removalBefore(): Promise<never> {
    return Promise.reject(new Error("this log removes no records of topics"));
  }

  logStartAt(offset: number): LogStart {
    return { ...this.#logStart, offset };
  }

  startAsOf(): Promise<undefined> {
    return Promise.resolve(undefined);
  }

  async startAt(start: LogStart): Promise<number> {
    this.startedAt.push(start);
    await Promise.resolve();
    return this.segmentsLeft;
  }
}

function nextOffset(entry: Entry | undefined): number {
  return entry === undefined ? 0 : entry.baseOffset + entry.recordCount;
}
