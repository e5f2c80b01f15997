/**
 * Merges adjacent reads of a file into one system call while they wait for a thread, like the kernel's I/O scheduler.
 *
 * Such reads are common, because a sorted chunk stores the partitions of a topic next to each other. Merging pays off
 * because dispatching a call to libuv's thread pool costs more CPU time than copying a partition's batches from the
 * page cache. A disk also serves one large request faster than many small ones.
 */
import type { IoFlow } from "#threads";
import * as limits from "../limits.ts";

export interface ReadVector {
  readonly position: number;
  readonly buffers: readonly Uint8Array[];
}

/**
 * Waits for a thread, and only then calls `take` to get the buffers. Resolves with the number of bytes read, which is
 * smaller than the buffers only at the end of the file.
 */
export type ScheduleRead = (flow: IoFlow, take: () => ReadVector) => Promise<number>;

interface WaitingCall extends ReadVector {
  readonly flow: IoFlow;
  readonly buffers: Uint8Array[];
  endPosition: number;
  result: Promise<number> | undefined;
}

export class ReadMerger {
  readonly #schedule: ScheduleRead;
  /**
   * The queued reads, keyed by their end position in the file. A new read that starts at one of these positions can be
   * merged into the queued read.
   */
  readonly #waiting = new Map<number, WaitingCall>();
  #isClosed = false;

  constructor(schedule: ScheduleRead) {
    this.#schedule = schedule;
  }

  /** As `DiskFile.read`. A read is never delayed in order to merge it. */
  async read(into: Uint8Array, position: number, flow: IoFlow): Promise<number> {
    const call = this.#join(into, position, flow) ?? this.#begin(into, position, flow);
    try {
      const endPosition = call.position + ((await call.result) as number);
      return Math.max(0, Math.min(into.length, endPosition - position));
    } catch (error) {
      if (call.buffers.length === 1 || this.#isClosed) throw error;
      // Retry this read on its own, so that a bad sector does not fail the other reads that were merged with it.
      return this.#schedule(flow, () => ({ position, buffers: [into] }));
    }
  }

  /** Call this before the file is closed. Reads that have begun continue, but are not retried. */
  close(): void {
    this.#isClosed = true;
  }

  #join(into: Uint8Array, position: number, flow: IoFlow): WaitingCall | undefined {
    const call = this.#waiting.get(position);
    // Merge only within one flow, because a read from another flow would get the wrong priority.
    if (call?.flow.kind !== flow.kind || call.flow.name !== flow.name) return undefined;
    const endPosition = position + into.length;
    const isFull =
      endPosition - call.position > limits.mergedReadBytesMax ||
      call.buffers.length === limits.mergedReadsMax;
    if (isFull) return undefined;
    call.buffers.push(into);
    call.endPosition = endPosition;
    this.#waiting.delete(position);
    this.#waiting.set(endPosition, call);
    return call;
  }

  #begin(into: Uint8Array, position: number, flow: IoFlow): WaitingCall {
    const endPosition = position + into.length;
    const call: WaitingCall = { flow, position, endPosition, buffers: [into], result: undefined };
    this.#waiting.set(endPosition, call);
    call.result = this.#schedule(flow, () => {
      if (this.#waiting.get(call.endPosition) === call) this.#waiting.delete(call.endPosition);
      return call;
    });
    return call;
  }
}
