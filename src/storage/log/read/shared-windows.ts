/**
 * Lets the readers of many partitions share one scan of the log.
 *
 * Services often write small batches to many partitions, so one entry contains batches of dozens of partitions. Reading
 * each partition through its index would load and verify the same entries again and again. Instead, the first reader
 * loads a *window*, an aligned byte range of the segment, and caches the batches of every partition that is likely to
 * be read there. The other readers find their batches in memory. Readers need no coordination, so this works for all
 * protocols, and for group members on separate connections.
 *
 * ## Invariants
 *
 * - **Readers stay together.** A read that finds batches in memory returns those, and loads nothing. So a lagging
 *   reader catches up with the leading reader, which waits only for the disk, and never for a slow or paused reader.
 * - **The cache matches the file.** A window is dropped when its segment is truncated or replaced. Erasures and aborts
 *   are applied to the result of a read, as they are for batches from the disk.
 * - **Windows are only an optimization.** A batch that is not found here is read through the index, and that path
 *   reports any errors.
 */
import { firstIndexWhere, freeBuffer, heldEntries, Semaphore } from "#base";
import { memoryPlan } from "#memory";
import type { IoFlow } from "#threads";
import type { PartitionId } from "../format/topic-entry.ts";
import * as limits from "../limits.ts";
import { clientFlow } from "../segment/flows.ts";
import type { Indexes, IndexRow } from "../segment/indexes.ts";
import type { PartRow } from "../segment/parts-index.ts";
import type { SegmentList } from "../segment/segment-list.ts";
import type { Segment } from "../segment/segment.ts";
import { PartitionMap } from "../topics/partition-map.ts";
import { BatchPlaces } from "./batch-places.ts";
import { BatchRun } from "./batch-run.ts";
import type { FoundBatches, PartitionShape } from "./found-batches.ts";
import type { ScanPorts } from "./scan-jobs.ts";
import { runScan, wholePartition } from "./window-scan.ts";
import type { ScannedWindow, WantedPartition, WindowToScan } from "./window-scan.ts";

/** Limits on loading shared read windows (see `windowBytes`): concurrent loads per log, and total loads per read. */
const windowLoadsMax = 2;
const windowsPerReadMax = 16;
/**
 * While a read is filling the window cache for all partitions of its topic, it may scan at most this fraction of the
 * cache's capacity. If one reader got further ahead, the cached batches could be evicted before the readers of the
 * other partitions reached them.
 */
const windowFirstReadFraction = 1 / 4;
/**
 * The break-even point for shared read windows (see `windowBytes`). Loading this many bytes costs as much as reading
 * one batch through the index. A window is worth loading only if its size per useful batch stays within this limit.
 */
const windowBytesPerBatchMax = 128 * 1024;
/**
 * A shared read window is worth loading only if enough readers use it. On a partition's first read, the number of
 * readers is still unknown. The log then assumes this many readers, or the topic's partition count if that is larger.
 */
const windowReadersExpected = 16;
/**
 * The first few reads of a partition cache the batches of all partitions of its topic, because readers of the other
 * partitions often start slightly later. After this many reads, batches are cached only for partitions that have a
 * reader.
 */
const windowWholeTopicReadsMax = 4;
/**
 * When a shared read window is loaded for one topic, it also caches batches that readers of other topics will need
 * soon. "Soon" means that the reader is at most about this many bytes behind those batches.
 */
const windowNearBytes = 2 * 1024 * 1024;

/** The estimated heap overhead of one cached `BatchRun`, excluding its batches. */
const RUN_MEMORY_BYTES = 300;

interface Window {
  readonly segment: Segment;
  readonly generation: number;
  /**
   * The window's number within its segment. The window begins at the first file position at or after
   * `number * windowBytes` that the offset index lists.
   */
  readonly number: number;
  /**
   * The segment's size when the window was created. It shows whether the last window of the active segment has grown.
   */
  readonly segmentBytes: number;
  readonly runs: PartitionMap<BatchRun>;
  /** The partitions whose batches a scan of this window looked for, but did not find. */
  readonly missingPartitions: PartitionMap<true>;
  /**
   * The buffers that hold this window's cached batches. Readers get copies of the batches, so the buffers can be freed
   * at any time.
   */
  readonly buffers: ArrayBufferLike[];
  /** Whether another load would add nothing: either all partitions are cached, or the window cannot be loaded. */
  isComplete: boolean;
  loading: Promise<void> | undefined;
  memoryBytes: number;
  readonly usage: Usage;
  usedInSweep: number;
}

/**
 * Tracks whether readers have taken enough batches from a window to justify the cost of loading the window. A
 * partition's next read loads a new window only if its previous window paid off. `Demand` therefore keeps this object
 * even after the window is evicted.
 */
interface Usage {
  /**
   * How many more batches readers must take from the window before loading it has cost less than reading those batches
   * one by one through the index.
   */
  batchesUntilBreakEven: number;
}

/** A partition that was read recently. */
interface Demand extends PartitionId {
  /** The `firstIndex` of the segment in which the partition was last read. */
  segmentIndex: number;
  nextOffset: number;
  recordBytes: number;
  /** The number of the partition's reads that had to load a window. */
  loads: number;
  /** The `Usage` of the last window that served this partition. It decides whether the next read loads a window too. */
  usage: Usage | undefined;
  usedInSweep: number;
}

/**
 * The partitions that a load caches besides the reader's own: all that are being read (`demanded`), these plus the
 * reader's whole topic (`topic`), or only the listed partitions.
 */
type PartitionsToKeep = "demanded" | "topic" | readonly PartitionId[];

export class SharedWindows {
  readonly ports: ScanPorts;
  readonly #segments: SegmentList;
  /** Least recently used first. */
  readonly #windows = new Set<Window>();
  readonly #runs = new PartitionMap<Map<BatchRun, Window>>();
  readonly #demands = new PartitionMap<Demand>();
  readonly #places: BatchPlaces;
  readonly #loads = new Semaphore(windowLoadsMax);
  #cachedBytes = 0;
  #sweep = 0;
  #cancelSweep: (() => void) | undefined;
  #isClosed = false;

  constructor(segments: SegmentList, ports: ScanPorts) {
    this.#segments = segments;
    this.ports = ports;
    this.#places = new BatchPlaces(ports);
  }

  /** Adds the partition's next batches to `found` from the cached windows. Returns whether it added any. */
  takeCached(id: PartitionId, found: FoundBatches): boolean {
    let last: Window | undefined;
    const firstOffset = found.next;
    while (found.wantsMore) {
      const cached = this.#runWith(id, found.next);
      if (cached === undefined) break;
      const [run, window] = cached;
      window.usage.batchesUntilBreakEven -= run.addTo(found);
      this.#use(window);
      last = window;
    }
    if (last !== undefined && !found.isProbe && found.companions === undefined) {
      this.#noteDemand(id, found, last.segment).usage = last.usage;
    }
    return found.next > firstOffset;
  }

  /**
   * Reads the next batches into `found`, using the file positions that were saved when their window was evicted from
   * the cache. Returns undefined if no such positions are available.
   */
  readPlaces(id: PartitionId, found: FoundBatches, segment: Segment): Promise<void> | undefined {
    if (found.shape === undefined) return undefined;
    return this.#places.read(id, found)?.then(() => this.expect(id, found, segment));
  }

  /**
   * Records that the partition is being read, although this read does not use a window. When other readers load windows
   * further ahead in the log, they then cache this partition's batches too.
   */
  expect(id: PartitionId, found: FoundBatches, segment: Segment): void {
    if (found.shape !== undefined && !found.isProbe && found.companions === undefined) {
      this.#noteDemand(id, found, segment);
    }
  }

  /**
   * Whether to read with `scanRows` instead of loading a window. That is the case if the partition has many small,
   * scattered batches, and too few other readers would benefit from the window.
   */
  isWorthScanningRows(
    id: PartitionId,
    found: FoundBatches,
    segment: Segment,
    rows: readonly PartRow[],
  ): boolean {
    if (found.isProbe || rows.length < limits.rowScanRowsMin) return false;
    if (interleavingOf(rows, found.shape) === undefined) return false;
    if (!this.isWorthLoading(id, found, rows)) return true;
    if (found.companions !== undefined) return found.companions.length === 0;
    const demand = this.#noteDemand(id, found, segment);
    // Let the partition's first read load a shared window even if there are no other readers yet, because they may
    // start soon. Later reads use a row scan if this reader is still alone.
    return demand.loads > 0 && this.#isAlone(demand, segment);
  }

  /**
   * Whether loading shared windows is likely to be cheaper than reading each batch through the index. `rows` are the
   * partition's next index rows in a local segment.
   */
  isWorthLoading(id: PartitionId, found: FoundBatches, rows: readonly PartRow[]): boolean {
    const spacing = found.isProbe ? undefined : interleavingOf(rows, found.shape);
    if (spacing === undefined) return false;
    const { companions } = found;
    if (companions !== undefined) {
      // The reader will read the `companions` partitions only after it has finished this partition. If this partition
      // spans more than `windowsMax` windows, the first windows would be evicted by then, so caching them is useless.
      const isKept = bytesLeftIn(rows, found) <= limits.windowsMax * limits.windowBytes;
      return isKept && spacing <= (1 + companions.length) * windowBytesPerBatchMax;
    }
    const usage = this.#demands.get(id)?.usage;
    if (usage !== undefined) return usage.batchesUntilBreakEven <= 0;
    // A first read cannot know about other readers yet, so assume that there will be some.
    const readers = Math.max(windowReadersExpected, found.shape?.partitionCount ?? 0);
    return spacing <= readers * windowBytesPerBatchMax;
  }

  /** Loads the window that contains `position` and the windows after it, and adds their batches to `found`. */
  async load(
    id: PartitionId,
    found: FoundBatches,
    first: Segment,
    position: number,
  ): Promise<void> {
    // A partition's first few loads cache all partitions of its topic, even those without a reader yet. Their readers
    // probably follow soon: group members, and a client's reads of different partitions, start at slightly different
    // times.
    const kept =
      found.companions ??
      (++this.#noteDemand(id, found, first).loads <= windowWholeTopicReadsMax
        ? "topic"
        : "demanded");
    let scannedBytes = 0;
    let loadedBytes = 0;
    let count = 0;
    for (const [segment, number] of this.#placesFrom(
      first,
      Math.floor(position / limits.windowBytes),
    )) {
      const window = await this.#windowFor(id, segment, number, kept);
      // Stop if this window has none of the reader's next batches. Make an exception for the first window: the index
      // may point near the end of that window although the wanted batch is in the second.
      if (!this.takeCached(id, found) && count > 0) return;
      loadedBytes += window.memoryBytes;
      // Limit how much one read loads, so that the batches of other readers are not evicted before they are read.
      if (!found.wantsMore || (loadedBytes >= limits.windowBytes && found.batches.length > 0)) {
        return;
      }
      if (++count === windowsPerReadMax) return;
      scannedBytes += Math.min(limits.windowBytes, segment.sizeBytes);
      if (
        kept === "topic" &&
        scannedBytes >= memoryPlan().windowCacheBytes * windowFirstReadFraction
      ) {
        return;
      }
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelSweep?.();
    this.#dropUnusedBefore(Infinity);
  }

  /**
   * Yields the segment and number of each window from the given one, up to a cold or sorted segment or the log's end.
   */
  *#placesFrom(first: Segment, firstNumber: number): Generator<readonly [Segment, number], void> {
    let segment: Segment | undefined = first;
    for (let number = firstNumber; segment?.isCold === false && !segment.isSorted;) {
      yield [segment, number];
      if (++number * limits.windowBytes < segment.sizeBytes) continue;
      segment = this.#segments.after(segment);
      number = 0;
    }
  }

  /**
   * Whether no other reader is likely to use this reader's windows. Returns false if another partition of the same
   * topic is being read anywhere, or a partition of another topic is being read in this or an adjacent segment.
   */
  #isAlone(own: Demand, segment: Segment): boolean {
    for (const other of this.#demands) {
      if (other === own) continue;
      const there = this.#segments.forIndex(other.segmentIndex);
      const isBeside =
        there === segment ||
        there === this.#segments.after(segment) ||
        (there !== undefined && this.#segments.after(there) === segment);
      if (isBeside || other.topicId === own.topicId) return false;
    }
    return true;
  }

  #runWith(id: PartitionId, offset: number): readonly [BatchRun, Window] | undefined {
    const cached = this.#runs.get(id);
    for (const run of cached?.keys() ?? []) {
      if (offset < run.from || offset >= run.to) continue;
      const window = cached?.get(run) as Window;
      if (this.#isCurrent(window)) return [run, window];
      this.#drop(window);
    }
    return undefined;
  }

  #isCurrent({ segment, generation }: Window): boolean {
    return !this.#isClosed && segment.generation === generation;
  }

  /**
   * Returns a window, after loading the partition's batches into it if that has not been tried yet. Batches can still
   * be missing, for example because of damage.
   */
  async #windowFor(
    id: PartitionId,
    segment: Segment,
    number: number,
    kept: PartitionsToKeep,
  ): Promise<Window> {
    const known = this.#find(segment, number);
    const window = known ?? newWindow(segment, number);
    // If another reader is loading this window, wait for it. Ignore any error, because that reader reports it. This
    // loop repeats only a few times: each reload caches a whole topic or all topics, so few reloads are needed.
    while (window.loading !== undefined) await window.loading.catch(() => undefined);
    if (
      window.isComplete ||
      (window.runs.get(id) ?? window.missingPartitions.get(id)) !== undefined
    ) {
      return window;
    }
    // If a window has to be loaded again, the first load mispredicted which partitions would be read. So cache more
    // this time: the reader's whole topic, or all topics if the first load cached nothing of that topic.
    const isSecond = known !== undefined && typeof kept === "string";
    const keepsAll = isSecond && !window.runs.hasTopic(id.topicId);
    const flow = clientFlow(id, limits.windowBytes);
    const scan = (): Promise<void> =>
      this.#scan(
        window,
        flow,
        keepsAll ? undefined : this.#partitionsToKeep(id, isSecond ? "topic" : kept),
      );
    this.#use(window);
    window.loading = this.#loads.run(() => segment.reading(scan), flow.name);
    try {
      await window.loading;
      window.isComplete ||= keepsAll;
      // Record that the scan found no batch of this partition. Either the window contains none, or the scan stopped
      // early because of damage or its deadline.
      if (window.runs.get(id) === undefined) window.missingPartitions.set(id, true);
    } finally {
      window.loading = undefined;
    }
    return window;
  }

  #find(segment: Segment, number: number): Window | undefined {
    for (const window of this.#windows) {
      if (window.segment !== segment || window.number !== number) continue;
      const isLast = (number + 1) * limits.windowBytes >= window.segmentBytes;
      const hasGrown = isLast && segment.sizeBytes > window.segmentBytes;
      if (this.#isCurrent(window) && (!hasGrown || window.loading !== undefined)) return window;
      this.#drop(window);
    }
    return undefined;
  }

  /** The partitions that will probably be read soon in the same range of the log as the partition `id`. */
  #partitionsToKeep(id: PartitionId, kept: PartitionsToKeep): WindowToScan["wanted"] {
    if (typeof kept !== "string") {
      return { partitions: [id, ...kept].map(wholePartition), wholeTopicId: undefined };
    }
    const { topicId } = id;
    const partitions = [...this.#demands].map((demand): WantedPartition => {
      const near = demand.topicId === topicId ? Infinity : windowNearBytes / demand.recordBytes;
      return {
        topicId: demand.topicId,
        partition: demand.partition,
        offsetMin: demand.topicId === topicId ? 0 : demand.nextOffset,
        offsetMax: demand.nextOffset + near,
      };
    });
    return { partitions, wholeTopicId: kept === "topic" ? topicId : undefined };
  }

  async #scan(window: Window, flow: IoFlow, wanted: WindowToScan["wanted"]): Promise<void> {
    const { segment, number, segmentBytes } = window;
    if (!this.#isCurrent(window)) return;
    const { offsets } = await segment.indexes();
    this.#segments.markIndexesUsed(segment);
    const startOf = (n: number): number =>
      Math.min(segmentBytes, windowStart(offsets, n)?.position ?? Infinity);
    const position = startOf(number);
    const bytes = startOf(number + 1) - position;
    // A window exceeds the size limit if it ends with a large entry. Do not load it: the reader then uses the index,
    // which can avoid reading that entry.
    if (bytes > limits.windowBytesMax || bytes === 0) {
      window.isComplete = true;
      return;
    }
    window.usage.batchesUntilBreakEven += Math.floor(bytes / windowBytesPerBatchMax);
    const range = { position, endPosition: position + bytes, wanted };
    heldEntries.bytes += 2 * bytes;
    try {
      const scanned = await segment.withFile((file) => runScan(this.ports, file, range), flow);
      if (!this.#isClosed) this.#keep(window, scanned);
    } finally {
      heldEntries.bytes -= 2 * bytes;
      this.#planSweep();
    }
  }

  #keep(window: Window, scanned: ScannedWindow): void {
    this.#use(window);
    const { bytes, batches, runs } = scanned;
    window.buffers.push(bytes.buffer);
    this.#count(
      window,
      bytes.buffer.byteLength + batches.byteLength + runs.length * RUN_MEMORY_BYTES,
    );
    for (const each of runs) {
      if (window.runs.get(each) !== undefined) continue;
      const run = new BatchRun(each, scanned);
      window.runs.set(run, run);
      const cached = this.#runs.get(run) ?? new Map<BatchRun, Window>();
      this.#runs.set(run, cached.set(run, window));
    }
    for (const oldest of this.#windows) {
      const isFull =
        this.#cachedBytes > memoryPlan().windowCacheBytes || this.#windows.size > limits.windowsMax;
      if (!isFull || oldest === window) return;
      if (oldest.loading !== undefined) continue;
      for (const run of oldest.runs) {
        const isAwaited = (this.#demands.get(run)?.nextOffset ?? Infinity) < run.to;
        if (isAwaited) this.#places.keep(oldest.segment, oldest.generation, run);
      }
      this.#drop(oldest);
    }
  }

  #drop(window: Window): void {
    this.#windows.delete(window);
    for (const run of window.runs) {
      const cached = this.#runs.get(run) as Map<BatchRun, Window>;
      cached.delete(run);
      if (cached.size === 0) this.#runs.delete(run);
    }
    window.runs.clear();
    // Free the buffers now instead of leaving them to the garbage collector. V8 runs a full collection for every 64 MB
    // of unreachable buffers that accumulate in its old generation.
    for (const buffer of window.buffers.splice(0)) freeBuffer(buffer);
    this.#count(window, -window.memoryBytes);
  }

  #count(window: Window, bytes: number): void {
    window.memoryBytes += bytes;
    this.#cachedBytes += bytes;
    heldEntries.bytes += bytes;
  }

  #use(window: Window): void {
    this.#windows.delete(window);
    this.#windows.add(window);
    window.usedInSweep = this.#sweep;
  }

  #noteDemand(
    id: PartitionId,
    { next: nextOffset, shape }: FoundBatches,
    segment: Segment,
  ): Demand {
    const { topicId, partition } = id;
    const demand = this.#demands.get(id) ?? {
      topicId,
      partition,
      segmentIndex: 0,
      nextOffset,
      recordBytes: 0,
      loads: 0,
      usage: undefined,
      usedInSweep: 0,
    };
    demand.segmentIndex = segment.firstIndex;
    demand.nextOffset = nextOffset;
    demand.recordBytes = shape?.recordBytes ?? 0;
    demand.usedInSweep = this.#sweep;
    this.#demands.set(id, demand);
    this.#planSweep();
    return demand;
  }

  #planSweep(): void {
    if (this.#isClosed) return;
    this.#cancelSweep ??= this.ports.clock.after(limits.windowIdleMs, () => {
      this.#cancelSweep = undefined;
      this.#dropUnusedBefore(this.#sweep++);
      if (this.#windows.size + this.#demands.size > 0) this.#planSweep();
    });
  }

  #dropUnusedBefore(sweep: number): void {
    for (const window of this.#windows) {
      const isKept = window.loading !== undefined && !this.#isClosed;
      if (window.usedInSweep < sweep && !isKept) this.#drop(window);
    }
    for (const demand of this.#demands) {
      if (demand.usedInSweep >= sweep) continue;
      this.#demands.delete(demand);
      this.#places.forget(demand);
    }
  }
}

/** Returns the row of the offset index at which window `number` begins, or undefined if the index ends before it. */
function windowStart(offsets: Indexes["offsets"], number: number): IndexRow | undefined {
  const isLater = (at: number): boolean =>
    (offsets.row(at) as IndexRow).position >= number * limits.windowBytes;
  return offsets.row(firstIndexWhere(offsets.rows, isLater));
}

function newWindow(segment: Segment, number: number): Window {
  return {
    segment,
    generation: segment.generation,
    number,
    segmentBytes: segment.sizeBytes,
    runs: new PartitionMap(),
    missingPartitions: new PartitionMap(),
    buffers: [],
    isComplete: false,
    loading: undefined,
    memoryBytes: 0,
    usage: { batchesUntilBreakEven: 0 },
    usedInSweep: 0,
  };
}

/** Estimates how many bytes of the log the partition's unread records span. Requires at least two rows. */
function bytesLeftIn(rows: readonly PartRow[], { next, limitOffset }: FoundBatches): number {
  const first = rows[0] as PartRow;
  const last = rows.at(-1) as PartRow;
  return ((limitOffset - next) * (last.position - first.position)) / (last.offset - first.offset);
}

/**
 * Measures how scattered a partition is: returns the average distance in bytes between the file positions of its index
 * rows. Returns undefined if the batches are large, or if the partition fills most of that range by itself. In both
 * cases, reading through the index is best.
 */
export function interleavingOf(
  rows: readonly PartRow[],
  shape: PartitionShape | undefined,
): number | undefined {
  const first = rows[0];
  const last = rows.at(-1);
  if (shape === undefined || first === undefined || last === undefined || first === last) {
    return undefined;
  }
  const spacing = (last.position - first.position) / (rows.length - 1);
  const ownBytes = (shape.recordBytes * (last.offset - first.offset)) / (rows.length - 1);
  return ownBytes <= limits.windowBatchBytesMax && 2 * ownBytes <= spacing ? spacing : undefined;
}
