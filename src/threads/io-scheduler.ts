/**
 * Decides which call gets the next thread of libuv's pool. Files, zlib, password hashing and DNS lookups share that
 * pool, and its queue is first in, first out. So an fsync would wait for every read that was issued before it.
 *
 * The log's writes bypass the scheduler. All other calls wait here instead of in libuv's queue, and together they never
 * take the threads that are reserved for writes. The queues hold only callbacks: callers limit their own memory.
 */
import { type Clock, RoundRobinQueue } from "#base";
import * as limits from "./limits.ts";

/** The calls that share one turn at the thread pool. */
export interface IoFlow {
  /** A `write` is any call for which appends wait. `metadata` is a read of a small file, such as an index. */
  readonly kind:
    "write" | "catch-up" | "metadata" | "client" | "background" | "compute" | "dns" | "archive";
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
    client: { resource: "disk", weight: 8 },
    replay: { resource: "disk", weight: 2 },
    archive: { resource: "archive", weight: 2 },
    background: { resource: "disk", weight: 1 },
  };

/**
 * No other resource takes a second thread if that leaves none for these. Compressed appends need zlib, and must not
 * wait for a slow read. Reads must not wait for a name server or a network file system that hangs.
 */
const CLAIMING: readonly Resource[] = ["cpu", "disk"];

interface Lane {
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
  readonly #usedAtMs: Partial<Record<Resource, number>> = {};
  /** The recent calls that had to wait, by the name of a client's flow. */
  readonly #recentCalls = new Map<string, number>();
  #countedCalls = 0;
  #freeThreads: number;
  #virtualTime = 0;

  constructor(poolThreads: number, clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
    this.#freeThreads = Math.max(
      1,
      poolThreads - (poolThreads < limits.twoWriteThreadsFrom ? 1 : 2),
    );
    for (const [name, lane] of Object.entries(LANES)) {
      this.#lanes.set(name, { ...lane, waiting: new RoundRobinQueue(), dueAt: 0 });
    }
  }

  readonly acquire: AcquireThread = ({ kind, name = "" }, start) => {
    if (kind === "write") {
      start(() => undefined);
      return;
    }
    const { resource } = LANES[kind];
    const nowMs = (this.#usedAtMs[resource] = this.#clock.monotonic());
    const isReplay =
      kind === "client" &&
      !this.#mayStart(resource, nowMs) &&
      this.#count(name) > limits.shortFlowCallsMax;
    const lane = this.#lanes.get(isReplay ? "replay" : kind) as Lane;
    // An idle lane saves up no turns.
    if (lane.waiting.length === 0) lane.dueAt = Math.max(lane.dueAt, this.#virtualTime);
    lane.waiting.push(name, start);
    this.#dispatch(nowMs);
  };

  #dispatch(nowMs: number): void {
    for (let lane = this.#nextLane(nowMs); lane !== undefined; lane = this.#nextLane(nowMs)) {
      const { resource } = lane;
      this.#virtualTime = Math.max(this.#virtualTime, lane.dueAt);
      lane.dueAt = this.#virtualTime + 1 / lane.weight;
      this.#freeThreads--;
      this.#running[resource]++;
      lane.waiting.shift()?.(() => {
        this.#freeThreads++;
        this.#running[resource]--;
        this.#dispatch(this.#clock.monotonic());
      });
    }
  }

  #nextLane(nowMs: number): Lane | undefined {
    let next: Lane | undefined;
    for (const lane of this.#lanes.values()) {
      const isEarlier = lane.waiting.length > 0 && lane.dueAt < (next?.dueAt ?? Infinity);
      if (isEarlier && this.#mayStart(lane.resource, nowMs)) next = lane;
    }
    return next;
  }

  #mayStart(resource: Resource, nowMs: number): boolean {
    let threads = this.#freeThreads;
    if (this.#running[resource] === 0) return threads > 0;
    for (const other of CLAIMING) {
      if (
        this.#running[other] === 0 &&
        nowMs - (this.#usedAtMs[other] ?? -Infinity) < limits.claimMs
      )
        threads--;
    }
    return threads > 0;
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
