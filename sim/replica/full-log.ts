/**
 * Y1: the committed entries with all their records, from the messages between replicas. Each file with skips is
 * compared with them before it replaces anything. The removals are followed without the code of the log.
 */
import type { Entry } from "../../src/base/index.ts";
import { CommittedChain } from "../checkers/committed-chain.ts";
import type { Report } from "../checkers/observation.ts";
import { partsOf } from "./content.ts";
import { type DiskEntry, parseSegment } from "./disk-log.ts";

const TYPES = { records: 0, logStart: 3, topic: 7, removal: 8, compaction: 10 } as const;
/** A batch of this size has no records. */
const BATCH_HEAD_BYTES = 61;

interface Batch {
  readonly where: string;
  readonly endOffset: number;
  readonly hasRecords: boolean;
  /** The entry that removed its last record. */
  removedIndex: number;
}

interface Committed {
  readonly entry: Entry;
  readonly batches: readonly Batch[];
}

export class FullLog extends CommittedChain<Entry> {
  /** Gets each entry when it is known to be committed. */
  onCommitted: ((entry: Entry) => void) | undefined;
  readonly #report: Report;
  /** By index. */
  readonly #entries: Committed[] = [];
  /** The batches that are not removed, by topic id and partition. A copy has the id of its first entry. */
  readonly #live = new Map<string, Batch[]>();
  /** The current copy of each partition. */
  readonly #copies = new Map<string, string>();
  #unfinished: { readonly origin: string; readonly copy: string } | undefined;

  constructor(report: Report) {
    super();
    this.#report = report;
  }

  entryAt(index: number): Entry | undefined {
    return this.#entries[index]?.entry;
  }

  /** Checks the bytes of a segment. Returns the number of its skips. */
  checkFile(who: string, bytes: Uint8Array): number {
    const frames = parseSegment(bytes);
    const skips = frames.filter(({ skip }) => skip !== undefined).length;
    for (const frame of skips > 0 ? frames : []) {
      const problem = this.#problemOf(frame);
      if (problem === undefined) continue;
      this.#report("Y1", `${who} has a frame at index ${frame.index} that ${problem}`);
      break;
    }
    return skips;
  }

  /**
   * The size of a segment's batches that are removed, but still have their records. A partition does not count while it
   * has a live batch there, because a server can only guess the size of a part.
   */
  removedBytesIn(bytes: Uint8Array): number {
    const sizes = new Map<string, number>();
    const live = new Set<string>();
    for (const frame of parseSegment(bytes)) {
      for (const [at, { topicId, partition, batch }] of batchesOf(frame).entries()) {
        const id = `${topicId}/${partition}`;
        const { removedIndex = Infinity } = this.#entries[frame.index]?.batches[at] ?? {};
        if (removedIndex === Infinity) live.add(id);
        if (batch.length > BATCH_HEAD_BYTES) sizes.set(id, (sizes.get(id) ?? 0) + batch.length);
      }
    }
    return [...sizes].reduce((sum, [id, size]) => sum + (live.has(id) ? 0 : size), 0);
  }

  #problemOf(frame: DiskEntry): string | undefined {
    const { index, term, baseOffset, skip } = frame;
    const first = this.#entries[index];
    const end = frame.lastIndex + 1;
    if (first === undefined || end > this.index + 1) return "is not committed";
    if (first.entry.term !== term) return `has term ${term} instead of ${first.entry.term}`;
    if (first.entry.baseOffset !== baseOffset) return `has the wrong offset ${baseOffset}`;
    if (skip === undefined) {
      const emptied = batchesOf(frame).map(({ batch }) => batch.length === BATCH_HEAD_BYTES);
      const lost = first.batches.find(
        ({ hasRecords, removedIndex }, at) =>
          emptied[at] && hasRecords && removedIndex === Infinity,
      );
      return lost && `lacks the live records ${lost.where}`;
    }
    if (skip.needs > this.index) return `needs entry ${skip.needs}, which is not committed`;
    const { entry: last } = this.#entries[end - 1] as Committed;
    if (last.term !== term) return `skips entry ${last.index} of term ${last.term} in term ${term}`;
    const endOffset = last.baseOffset + (last.type === TYPES.records ? last.recordCount : 0);
    if (skip.nextOffset !== endOffset) return `ends at offset ${skip.nextOffset}, not ${endOffset}`;
    const skipped = this.#entries.slice(index, end).flatMap(({ batches }) => batches);
    const live = skipped.find(({ removedIndex }) => removedIndex > skip.needs);
    return live && `skips the records ${live.where}, which are live after entry ${skip.needs}`;
  }

  protected override apply(entry: Entry): void {
    const batches = batchesOf(entry).map(({ topicId, partition, batch }): Batch => {
      const view = viewOf(batch);
      const from = Number(view.getBigUint64(0));
      const id = `${topicId}/${partition}`;
      const stored = {
        where: `from ${from} of ${id}`,
        endOffset: from + view.getUint32(23) + 1,
        hasRecords: batch.length > BATCH_HEAD_BYTES,
        removedIndex: Infinity,
      };
      if (this.#live.get(id)?.push(stored) === undefined) this.#live.set(id, [stored]);
      return stored;
    });
    this.#entries[entry.index] = { entry, batches };
    this.#applyRemovals(entry);
    this.onCommitted?.(entry);
  }

  #applyRemovals({ type, payload }: Entry): void {
    const view = viewOf(payload);
    const u64 = (at: number): number => Number(view.getBigUint64(at, true));
    const u32 = (at: number): number => view.getUint32(at, true);
    if (type === TYPES.logStart) {
      this.#remove("0/0", u64(8));
    } else if (type === TYPES.topic && payload[0] !== 0) {
      // The kinds are create, change and delete.
      const ids = [...this.#live.keys()].filter((id) => id.startsWith(`${u64(8)}/`));
      for (const id of ids) this.#change(id, payload[0] === 2 ? Infinity : 0);
    } else if (type === TYPES.removal) {
      // Only a row of kind 0 removes records. One of kind 1 erases some.
      for (let at = 0; at < payload.length; at += 32) {
        const kind = u32(at + 12);
        if (kind <= 1) this.#change(`${u64(at)}/${u32(at + 8)}`, kind === 0 ? u64(at + 16) : 0);
      }
    } else if (type === TYPES.compaction) {
      this.#compact(u32(0), `${u64(8)}/${u32(4)}`, u64(24));
    }
  }

  /** A removal, an erasure or a new setting also ends the round of its partition. */
  #change(id: string, lowestOffset: number): void {
    this.#remove(id, lowestOffset);
    if (this.#unfinished?.origin === id) this.#remove(this.#unfinished.copy, Infinity);
  }

  /** The kinds are begin, switch and cancel. */
  #compact(kind: number, origin: string, offset: number): void {
    const copy = this.#unfinished?.copy;
    if (kind === 1 && copy !== undefined) {
      this.#remove(origin, offset);
      this.#remove(this.#copies.get(origin), Infinity);
      this.#copies.set(origin, copy);
    } else {
      this.#remove(copy, Infinity);
    }
    this.#unfinished = kind === 0 ? { origin, copy: `${this.index}/0` } : undefined;
  }

  #remove(id: string | undefined, lowestOffset: number): void {
    if (id === undefined) return;
    const live = this.#live.get(id) ?? [];
    while (live[0] !== undefined && live[0].endOffset <= lowestOffset) {
      (live.shift() as Batch).removedIndex = this.index;
    }
    this.#remove(this.#copies.get(id), lowestOffset);
  }
}

function batchesOf({ type, payload }: Pick<DiskEntry, "type" | "payload">): {
  topicId: number;
  partition: number;
  batch: Uint8Array;
}[] {
  return type === TYPES.records
    ? [{ topicId: 0, partition: 0, batch: payload }]
    : partsOf(type, payload);
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}
