/**
 * Decides which call gets the next thread of libuv's pool. Files, zlib, password hashing and DNS lookups share that
 * pool, and its queue is first in, first out. So an fsync would wait for every read that was issued before it.
 *
 * The log's writes bypass the scheduler. All other calls wait here instead of in libuv's queue, and together they never
 * take the threads that are reserved for writes. The queues hold only callbacks: callers limit their own memory.
 */
import { type Clock, RoundRobinQueue } from "#base";
import * as limits from "./limits.ts";

/** Says how a call is scheduled. */
export interface IoFlow {
  /** A `write` is any call for which appends wait. `metadata` reads a small file, and a `lookup` a few records. */
  readonly kind:
    | "write"
    | "catch-up"
    | "metadata"
    | "lookup"
    | "client"
    | "background"
    | "compute"
    | "dns"
    | "archive";
  /** Flows of the same kind are served round robin by this name. */
  readonly name?: string;
}

/** Calls `start` when a thread is free. The caller must call `release` once, after its last call has ended. */
export type AcquireThread = (flow: IoFlow, start: (release: () => void) => void) => void;

type Resource = "disk" | "cpu" | "dns" | "archive";
type LaneName = Exclude<IoFlow["kind"], "write"> | "replay";

/** Waiting lanes get threads in proportion to their weights (stride scheduling), so none of them starves. */
const LANES: Readonly<Record<LaneName, { readonly resource: Resource; readonly weight: number }>> =
  {
    compute: { resource: "cpu", weight: 32 },
    "catch-up": { resource: "disk", weight: 32 },
    dns: { resource: "dns", weight: 32 },
    metadata: { resource: "disk", weight: 8 },
    lookup: { resource: "disk", weight: 8 },
    client: { resource: "disk", weight: 8 },
    replay: { resource: "disk", weight: 2 },
    archive: { resource: "archive", weight: 2 },
    background: { resource: "disk", weight: 1 },
  };

/** The lanes used for the reads of a log edit, such as a truncation. */
const EDIT_LANES: readonly string[] = ["catch-up", "metadata", "background"];

interface Lane {
  readonly name: string;
  readonly resource: Resource;
  readonly weight: number;
  readonly waiting: RoundRobinQueue<Parameters<AcquireThread>[1]>;
  /** The virtual time of its next turn. */
  dueAt: number;
}

export class IoScheduler {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #lanes = new Map<string, Lane>();
  readonly #running: Record<Resource, number> = { disk: 0, cpu: 0, dns: 0, archive: 0 };
  /** The recent calls that had to wait, by the name of a client's flow. */
  readonly #recentCalls = new Map<string, number>();
  #countedCalls = 0;
  #freeThreads: number;
  #virtualTime = 0;
  #computedAtMs = -Infinity;
  /** See `lendWriteThread`. */
  #lenders = 0;
  #isLentThreadBusy = false;

  constructor(poolThreads: number, clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
    this.#freeThreads = Math.max(
      1,
      poolThreads - (poolThreads < limits.twoWriteThreadsFrom ? 1 : 2),
    );
    for (const [name, lane] of Object.entries(LANES)) {
      this.#lanes.set(name, { ...lane, name, waiting: new RoundRobinQueue(), dueAt: 0 });
    }
  }

  readonly acquire: AcquireThread = ({ kind, name = "" }, start) => {
    if (kind === "write") {
      start(() => undefined);
      return;
    }
    const { resource } = LANES[kind];
    const nowMs = this.#clock.monotonic();
    if (resource === "cpu") this.#computedAtMs = nowMs;
    const isReplay =
      kind === "client" &&
      !this.#mayStart(resource, nowMs) &&
      this.#count(name) > limits.shortFlowCallsMax;
    const lane = this.#lanes.get(isReplay ? "replay" : kind) as Lane;
    // A lane accumulates no credit while it is idle.
    if (lane.waiting.length === 0) lane.dueAt = Math.max(lane.dueAt, this.#virtualTime);
    lane.waiting.push(name, start);
    this.#dispatch(nowMs);
  };

  /**
   * Call this while appends wait for an edit, such as a truncation. The thread for writes then serves the edit's reads
   * (priority inheritance), because Raft would mistake their queueing time for a stalled disk. Returns a function that
   * ends the loan.
   */
  lendWriteThread(): () => void {
    this.#lenders++;
    this.#dispatch(this.#clock.monotonic());
    return () => {
      this.#lenders--;
    };
  }

  #dispatch(nowMs: number): void {
    const mayStart = ({ resource }: Lane): boolean => this.#mayStart(resource, nowMs);
    for (let lane = this.#nextLane(mayStart); lane !== undefined; lane = this.#nextLane(mayStart)) {
      const { resource } = lane;
      this.#freeThreads--;
      this.#running[resource]++;
      this.#startNext(lane, () => {
        this.#freeThreads++;
        this.#running[resource]--;
      });
    }
    if (this.#lenders === 0 || this.#isLentThreadBusy) return;
    const borrower = this.#nextLane(({ name }) => EDIT_LANES.includes(name));
    if (borrower === undefined) return;
    this.#isLentThreadBusy = true;
    this.#startNext(borrower, () => (this.#isLentThreadBusy = false));
  }

  #startNext(lane: Lane, onEnded: () => void): void {
    this.#virtualTime = Math.max(this.#virtualTime, lane.dueAt);
    lane.dueAt = this.#virtualTime + 1 / lane.weight;
    lane.waiting.shift()?.(() => {
      onEnded();
      this.#dispatch(this.#clock.monotonic());
    });
  }

  #nextLane(isEligible: (lane: Lane) => boolean): Lane | undefined {
    let next: Lane | undefined;
    for (const lane of this.#lanes.values()) {
      const isEarlier = lane.waiting.length > 0 && lane.dueAt < (next?.dueAt ?? Infinity);
      if (isEarlier && isEligible(lane)) next = lane;
    }
    return next;
  }

  #mayStart(resource: Resource, nowMs: number): boolean {
    const running = this.#running;
    const isLocal = resource === "disk" || resource === "cpu";
    // A DNS server or a network file system can hang. If they hold all shared threads, local calls use the thread that
    // is reserved for writes.
    if (isLocal && running.disk + running.cpu === 0) return true;
    // A resource with no running call may take any free thread. The exception is DNS or the archive while the disk has
    // several threads: they respect the reserve computed below, so that the disk gives up a thread instead.
    if (running[resource] === 0 && (isLocal || running.disk < 2)) return this.#freeThreads > 0;
    // Reserve a thread for zlib, so that compressed appends do not wait for slow reads. Also reserve one for the disk,
    // so that reads do not wait for the other resources.
    const keptForCpu = running.cpu === 0 && nowMs - this.#computedAtMs < limits.computeReserveMs;
    return this.#freeThreads > Number(keptForCpu) + Number(running.disk === 0);
  }

  /** Counts a call of a flow, and returns the number of its recent ones. */
  #count(name: string): number {
    const recent = this.#recentCalls;
    if (++this.#countedCalls % limits.flowHalfLifeCalls === 0) {
      for (const [each, calls] of recent) {
        if (calls > 1) recent.set(each, calls >> 1);
        else recent.delete(each);
      }
    }
    const calls = (recent.get(name) ?? 0) + 1;
    recent.set(name, calls);
    return calls;
  }
}
