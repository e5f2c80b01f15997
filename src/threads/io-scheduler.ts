/**
 * Decides which call gets the next thread of libuv's pool. Files, zlib, password hashing and DNS lookups share that
 * pool, and its queue is first in, first out. So an fsync would wait for every read that was issued before it.
 *
 * The log's writes bypass the scheduler. All other calls wait here instead of in libuv's queue, and together they never
 * take the threads that are reserved for writes. The queues hold only callbacks: callers limit their own memory.
 */
import { type Clock, RoundRobinQueue } from "#base";
import * as limits from "./limits.ts";

/** Classifies a thread pool call for scheduling. Calls with the same kind and name form a *flow*. */
export interface IoFlow {
  /**
   * Selects the call's queue (see `LANES`). Use `write` for any call that appends must wait for: it is never queued.
   * `metadata` is for reading a small file, and `lookup` for reading a few records.
   */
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

/**
 * Reserves a pool thread, and calls `start` as soon as one is available. The caller must call `release` exactly once,
 * when its work on that thread has finished.
 */
export type AcquireThread = (flow: IoFlow, start: (release: () => void) => void) => void;

type Resource = "disk" | "cpu" | "dns" | "archive";
type LaneName = Exclude<IoFlow["kind"], "write"> | "replay";

/**
 * A *lane* is the queue for one kind of call. Lanes with waiting calls get threads in proportion to their weights
 * (stride scheduling), so none starves. `replay` takes the calls of clients that read heavily while the pool is busy.
 */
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

/**
 * The queues whose calls may borrow the write thread while an operation such as a log truncation blocks appends. That
 * operation's reads use these queues. See `lendWriteThread`.
 */
const EDIT_LANES: readonly string[] = ["catch-up", "metadata", "background"];

interface Lane {
  readonly name: string;
  readonly resource: Resource;
  readonly weight: number;
  readonly waiting: RoundRobinQueue<Parameters<AcquireThread>[1]>;
  /** The lane's virtual time. The eligible lane with the lowest value runs next, and each call adds `1 / weight`. */
  dueAt: number;
}

export class IoScheduler {
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #lanes = new Map<string, Lane>();
  readonly #running: Record<Resource, number> = { disk: 0, cpu: 0, dns: 0, archive: 0 };
  /** For each `client` flow, by name: how many of its recent calls had to wait for a thread. */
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
    // Advance an idle lane to the current virtual time. Otherwise its old `dueAt` would put it ahead of lanes that have
    // been waiting.
    if (lane.waiting.length === 0) lane.dueAt = Math.max(lane.dueAt, this.#virtualTime);
    lane.waiting.push(name, start);
    this.#dispatch(nowMs);
  };

  /**
   * Lets the reads of a log edit, such as a truncation, use the thread reserved for writes (priority inheritance). Call
   * it while appends are blocked by the edit: if those reads queued behind others, Raft would mistake the delay for a
   * stalled disk. Returns a function that restores the reservation.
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
    // If no disk or CPU call is running, start this one even if it must use the thread reserved for writes. Otherwise
    // calls that hang on a DNS server or a network file system could occupy all other threads, and block local work.
    if (isLocal && running.disk + running.cpu === 0) return true;
    // If no call for this resource is running, ignore the zlib and disk reservations below, and take any free thread.
    // DNS and archive calls get this exception only while fewer than two disk calls are running. Otherwise they can
    // wait for a disk call to finish.
    if (running[resource] === 0 && (isLocal || running.disk < 2)) return this.#freeThreads > 0;
    // Reserve a thread for zlib, so that compressed appends do not wait for slow reads. Also reserve one for the disk,
    // so that reads do not wait for the other resources.
    const keptForCpu = running.cpu === 0 && nowMs - this.#computedAtMs < limits.computeReserveMs;
    return this.#freeThreads > Number(keptForCpu) + Number(running.disk === 0);
  }

  /** Records that a call of the flow `name` has to wait, and returns how many of its recent calls had to. */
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
