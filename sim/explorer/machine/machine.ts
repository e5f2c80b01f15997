import { setImmediate as nextTurn } from "node:timers/promises";
import { ProglogError, seededRandom, silentObserver } from "../../../src/base/index.ts";
import type { Observer, Random } from "../../../src/base/index.ts";
import type { LogOptions } from "../../../src/storage/log/index.ts";
import { type CrashOptions, FaultDisk } from "../../disk/index.ts";
import { Violation } from "../violation.ts";
import { type Call, CallGate, type CallKind, describeCall } from "./call-gate.ts";
import { GatedDisk } from "./gated-disk.ts";
import { LoopClock } from "./loop-clock.ts";

const START_MS = Date.UTC(2026, 5, 1);
/** The longest wait for an event loop that stays busy without any call. */
const IDLE_TURNS_MAX = 100;
/** Blocked work counts as hanging after this many attempts to wake it with a timer. */
const WAKEUPS_MAX = 200;

const CHANGES: ReadonlySet<CallKind> = new Set([
  "create",
  "write",
  "durableWrite",
  "truncate",
  "rename",
  "unlink",
]);

/** All copies of a disk share one `Random`. Each power cut reseeds it, so that schedules are independent. */
let crashRandom = seededRandom(0);

export type Trace = (line: string) => void;

/** The surroundings of one process that opens a log: disk, clock, network and log output. */
export class Machine {
  readonly disk: FaultDisk;
  readonly gate: CallGate = new CallGate();
  readonly clock: LoopClock;
  /** The options that connect a log to this machine. */
  readonly ports: Required<Pick<LogOptions, "disk" | "clock" | "random" | "observer">>;
  /** The warnings and errors that were logged. */
  readonly alarms: string[] = [];
  trace: Trace | undefined;
  /** The call that the schedule has failed. */
  failedCall: Call | undefined;
  lifecycle: "open" | "closing" | "closed" = "open";
  /** The operations that have not returned yet. */
  runningCount = 0;
  /** The first call that a closed log should not have made. */
  lateCall: Call | undefined;
  /** The number of earlier processes on this disk. */
  readonly #generation: number;

  private constructor(disk: FaultDisk, nowMs: number, generation: number) {
    this.disk = disk;
    this.#generation = generation;
    this.clock = new LoopClock(this.gate, nowMs);
    const log: Observer["log"] = (level, event, fields) => {
      this.trace?.(`${level} ${event} ${JSON.stringify(fields ?? {})}`);
      if (level === "warn" || level === "error") {
        this.alarms.push(`${event} ${JSON.stringify(fields ?? {})}`);
      }
    };
    this.ports = {
      disk: new GatedDisk(disk, this.gate),
      clock: this.clock,
      random: seededRandom(generation + 1),
      observer: { ...silentObserver, log },
    };
    this.gate.onEffect = (call) => this.#observe(call);
  }

  /** Whether the schedule has failed a read. The log reports unreadable bytes as damage. */
  get hasFailedRead(): boolean {
    return ["open", "size", "read", "close"].includes(this.failedCall?.kind ?? "");
  }

  static withEmptyDisk(): Machine {
    const random: Random = { u32: () => crashRandom.u32() };
    return new Machine(new FaultDisk({ random, callsMax: 0 }), START_MS, 0);
  }

  /** Kills the process, and returns the next one with a copy of the disk. */
  successor(powerCut?: CrashOptions, seed: number = 0): Machine {
    this.gate.freeze();
    crashRandom = seededRandom(seed);
    const disk = powerCut === undefined ? this.disk.clone() : this.disk.crash(powerCut);
    const next = new Machine(disk, this.clock.now(), this.#generation + 1);
    next.trace = this.trace;
    return next;
  }

  /** A request to the archive or to another replica. */
  request<T>(kind: "archive" | "peer", target: string, respond: () => T): Promise<T> {
    return this.gate.perform({
      kind,
      target,
      run: () => Promise.resolve().then(respond),
      fail: () => Promise.reject(new ProglogError("UNAVAILABLE", `the ${kind} does not respond`)),
    });
  }

  async closeWith(close: () => Promise<void>): Promise<void> {
    if (this.lifecycle === "open") this.lifecycle = "closing";
    await close();
    this.lifecycle = "closed";
  }

  /** Resolves when all work has finished or is blocked. The gate's limit of calls bounds the wait. */
  async untilIdle(): Promise<void> {
    for (let idleTurns = 0; idleTurns < IDLE_TURNS_MAX;) {
      const { count } = this.gate;
      await nextTurn();
      // With simulated ports, work can only wait for a call, a simulated timer or the next turn.
      if (!process.getActiveResourcesInfo().includes("Immediate")) break;
      idleTurns = count === this.gate.count ? idleTurns + 1 : 0;
    }
    if (this.gate.isExhausted) throw new Violation("hang", "a loop makes calls without a pause");
  }

  /** Waits for the work, and for what it has started in the background. Fires timers while it is blocked. */
  async complete<T>(work: Promise<T>): Promise<T> {
    let isSettled = false as boolean;
    const onSettled = (): void => void (isSettled = true);
    work.then(onSettled, onSettled);
    for (let wakeups = 0; wakeups < WAKEUPS_MAX; wakeups++) {
      await this.untilIdle();
      if (isSettled) return work;
      this.clock.fireNext();
    }
    throw new Violation("hang", "the work is blocked although no call is held");
  }

  #observe(call: Call): void {
    this.trace?.(describeCall(call));
    if (this.lifecycle !== "closed" || ["pause", "archive", "peer"].includes(call.kind)) return;
    // `close()` does not wait for the reads of its callers.
    if (CHANGES.has(call.kind) || (this.runningCount === 0 && call.kind !== "close")) {
      this.lateCall ??= call;
    }
  }
}
