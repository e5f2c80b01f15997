import { setImmediate as nextTurn } from "node:timers/promises";
import { chance, Deferred, type Random } from "../../../src/base/index.ts";
import type { DiskCallKind } from "../../disk/index.ts";
import type { Phase } from "../schedule.ts";

/** `create` is an `open` that can change the disk, and `pause` is the wait of a rate-limited task. */
export type CallKind = DiskCallKind | "create" | "archive" | "peer" | "pause";
export type CallError = "EIO" | "ENOSPC";

export interface Call<T = unknown> {
  readonly kind: CallKind;
  readonly target: string;
  readonly run: () => Promise<T>;
  /** Rejects as the real call would. With `before`, it replaces `run`, and may have a part of its effect. */
  readonly fail: (error: CallError, phase: Phase) => Promise<T>;
}

export interface Breakpoint {
  readonly phase: Phase;
  readonly released: Deferred<CallError | undefined>;
  /** Undefined until the call arrives. */
  call?: Call;
}

/** Calls complete in microtasks, so an endless retry loop would otherwise block the event loop. */
const CALLS_MAX = 30_000;
const DELAYED_SHARE = 0.2;

/** Numbers the disk, archive and peer calls of one process, and holds those that have a breakpoint. */
export class CallGate {
  count = 0;
  /** Whether the latest call is held or delayed. */
  isLastCallHeld = false;
  /** While set, it delays some calls by a turn of the event loop. Concurrent tasks otherwise advance in lockstep. */
  jitter: Random | undefined;
  /** Called when a call takes effect. */
  onEffect: ((call: Call) => void) | undefined;
  readonly #breakpoints = new Map<number, Breakpoint>();
  #isFrozen = false;

  get isExhausted(): boolean {
    return this.count > CALLS_MAX;
  }

  /** Holds the `nth` call from now. */
  breakAt(nth: number, phase: Phase): Breakpoint {
    const breakpoint: Breakpoint = { phase, released: new Deferred() };
    this.#breakpoints.set(this.count + nth, breakpoint);
    return breakpoint;
  }

  /** Ends the process: later calls never complete. */
  freeze(): void {
    this.#isFrozen = true;
  }

  perform<T>(call: Call<T>): Promise<T> {
    if (this.#isFrozen || this.isExhausted) return new Promise(() => undefined);
    const breakpoint = this.#breakpoints.get(++this.count);
    const isDelayed = this.jitter !== undefined && chance(this.jitter, DELAYED_SHARE);
    this.isLastCallHeld = breakpoint !== undefined || isDelayed;
    if (breakpoint !== undefined) return this.#hold(call, breakpoint);
    return isDelayed ? nextTurn().then(() => this.#run(call)) : this.#run(call);
  }

  #run<T>(call: Call<T>): Promise<T> {
    this.onEffect?.(call);
    return call.run();
  }

  async #hold<T>(call: Call<T>, breakpoint: Breakpoint): Promise<T> {
    breakpoint.call = call;
    const result = breakpoint.phase === "after" ? this.#run(call) : undefined;
    await result?.catch(() => undefined);
    const error = await breakpoint.released.promise;
    if (error !== undefined) return call.fail(error, breakpoint.phase);
    return result ?? this.#run(call);
  }
}

/** Such as `rename 17.log.tmp`: without directories and leading zeros. */
export function describeCall({ kind, target }: Call): string {
  return `${kind} ${target.replaceAll(/\S*\//g, "").replaceAll(/\b0+(?=\d)/g, "")}`;
}
