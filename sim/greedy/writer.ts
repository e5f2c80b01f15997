import { below, type Random, type Sender } from "../../src/base/index.ts";
import type { Fleet } from "../cluster/fleet.ts";
import type { Host } from "../cluster/host.ts";
import type { Outcome } from "../harness/clients.ts";

export interface WriterOptions {
  readonly host: Host;
  readonly sender: Required<Sender>;
  readonly appendBytes: number;
  /** The number of appends that it keeps in flight. */
  readonly depth: number;
  /** The longest pause between a response and the next append. */
  readonly pauseMsMax: number;
}

/** Sends the append with this number, and calls back once. */
export type Send = (
  sequence: number,
  done: (outcome: Outcome<{ readonly baseOffset: number }>) => void,
) => void;

interface Attempt {
  readonly sentAtMs: number;
  /** Infinity until the append has succeeded or failed. */
  endedAtMs: number;
  offset: number | undefined;
}

/** One connection, which appends until it is stopped or an append fails. */
export class Writer {
  readonly options: WriterOptions;
  /** The reason for the first failure. */
  failure: string | undefined;
  readonly #fleet: Fleet;
  readonly #random: Random;
  readonly #attempts: Attempt[] = [];
  #inFlight = 0;
  #isStopped = false;

  constructor(options: WriterOptions, fleet: Fleet, random: Random) {
    this.options = options;
    this.#fleet = fleet;
    this.#random = random;
  }

  get name(): string {
    const { sender, host } = this.options;
    return `${sender.subject}/${sender.clientId}/${sender.connection} at ${host.name}`;
  }

  get isIdle(): boolean {
    return this.#inFlight === 0;
  }

  /** Whether the acknowledged appends have their offsets in the order in which they were sent. */
  get isInOrder(): boolean {
    const offsets = this.#attempts.flatMap(({ offset }) => offset ?? []);
    return offsets.every((offset, at) => offset > (offsets[at - 1] ?? -1));
  }

  start(send: Send): void {
    for (let n = 0; n < this.options.depth; n++) this.#append(send);
  }

  stop(): void {
    this.#isStopped = true;
  }

  /** The longest wait since `fromMs`, including the appends that are still waiting. */
  longestWaitMs(fromMs: number): number {
    const { nowMs } = this.#fleet.world;
    const waits = this.#attempts.map(
      ({ sentAtMs, endedAtMs }) => Math.min(endedAtMs, nowMs) - Math.max(sentAtMs, fromMs),
    );
    return Math.max(0, ...waits);
  }

  acknowledgedBytes(fromMs: number): number {
    const isCounted = ({ offset, endedAtMs }: Attempt): boolean =>
      offset !== undefined && endedAtMs > fromMs;
    return this.#attempts.filter(isCounted).length * this.options.appendBytes;
  }

  #append(send: Send): void {
    if (this.#isStopped || this.failure !== undefined) return;
    const { world } = this.#fleet;
    const attempt: Attempt = { sentAtMs: world.nowMs, endedAtMs: Infinity, offset: undefined };
    this.#inFlight += 1;
    send(this.#attempts.push(attempt) - 1, (outcome) => {
      this.#inFlight -= 1;
      attempt.endedAtMs = world.nowMs;
      if ("value" in outcome) attempt.offset = outcome.value.baseOffset;
      else this.failure ??= outcome.failed === "timeout" ? "no response" : outcome.failed.message;
      world.after(below(this.#random, this.options.pauseMsMax + 1), () => this.#append(send));
    });
  }
}
