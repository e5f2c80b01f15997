import type { ProglogError } from "#base";
import { Handling } from "./delivery.ts";
import type { HeldLease } from "./held-lease.ts";
import type { WorkerPorts } from "./ports.ts";

interface Item {
  readonly held: HeldLease;
  readonly index: number;
}

/** The records of one handler call. Records of the same lease are adjacent. */
export type BatchCall = readonly [BatchHandling, ...BatchHandling[]];

/**
 * The leases that one `Work` response granted to a `runBatch` worker. Together they occupy one handler slot, even while
 * the batch is bisected to find a failing record.
 */
export class Batch {
  /** The leases that the worker still holds. */
  readonly leases: Set<HeldLease>;
  isRunning = false;
  /**
   * The first error from a handler call with several records. Cleared if bisecting the batch finds a record that caused
   * it. Otherwise the worker reports this error when the batch is done.
   */
  unexplained: { readonly thrown: unknown } | undefined;
  /** A stack with the records for each remaining handler call. The last element runs next. */
  readonly #parts: (readonly Item[])[];

  constructor(leases: readonly HeldLease[]) {
    this.leases = new Set(leases);
    const items: Item[] = [];
    for (const held of leases) {
      held.lease.records.forEach((_, index) => items.push({ held, index }));
    }
    this.#parts = [items];
  }

  get canStart(): boolean {
    if (this.isRunning) return false;
    for (const { isStalled } of this.leases) if (isStalled) return false;
    return true;
  }

  /**
   * Takes the next group of records from `#parts`, and prepares a handler call for those that are still leased. Returns
   * undefined if none of them is.
   */
  begin(ports: WorkerPorts, nowMs: number): BatchCall | undefined {
    const part = this.#parts.pop() as readonly Item[];
    const [item, ...others] = part.filter(({ held }) => this.leases.has(held));
    if (item === undefined) return undefined;
    const first = new BatchHandling(ports, item, nowMs);
    const call: BatchCall = [
      first,
      ...others.map((each) => new BatchHandling(ports, each, nowMs, first)),
    ];
    for (const handling of call) handling.held.handling ??= handling;
    this.isRunning = true;
    return call;
  }

  split(call: BatchCall, thrown: unknown): void {
    const items = call.map(({ held, index }) => ({ held, index }));
    const half = Math.ceil(items.length / 2);
    this.#parts.push(items.slice(half), items.slice(0, half));
    this.unexplained ??= { thrown };
  }

  /**
   * Queues another handler call for the records that the handler may have skipped, and returns them. These follow a
   * postponed or rejected record of their key, which can be in another lease: with `order: "none"`, or if the key is in
   * several partitions. A lease is finished in order, so its remaining records are repeated too.
   *
   * The first record of a call is never repeated, so a batch needs at most one call per record. Releasing the records
   * instead could return them behind the same postponed record forever.
   */
  repeatSkipped(call: BatchCall): ReadonlySet<BatchHandling> {
    // Handlers usually compare `keyText()`, which can be equal for different binary keys.
    const stoppedKeys = new Set<string>();
    const repeated = new Set<BatchHandling>();
    let repeatedLease: HeldLease | undefined;
    for (const handling of call) {
      const { held, record, verdict } = handling;
      if (record.key !== null) {
        if (verdict !== undefined) stoppedKeys.add(record.keyText());
        else if (stoppedKeys.size > 0 && stoppedKeys.has(record.keyText())) repeatedLease = held;
      }
      if (held === repeatedLease) repeated.add(handling);
    }
    if (repeated.size > 0) this.#parts.push([...repeated]);
    return repeated;
  }
}

/**
 * All records of a handler call share the first record's abort signal, so the handler can watch any record's `signal`.
 */
export class BatchHandling extends Handling implements Item {
  readonly held: HeldLease;
  readonly index: number;
  readonly #first: Handling | undefined;

  constructor(ports: WorkerPorts, { held, index }: Item, nowMs: number, first?: Handling) {
    super(ports, held.lease, index, nowMs);
    this.held = held;
    this.index = index;
    this.#first = first;
    this.isReportedAsSlow = first !== undefined;
  }

  override get signal(): AbortSignal {
    return this.#first?.signal ?? super.signal;
  }

  override abort(reason: ProglogError): void {
    if (this.#first === undefined) super.abort(reason);
    else this.#first.abort(reason);
  }
}
