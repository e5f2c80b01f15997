import { type MessagePort, receiveMessageOnPort } from "node:worker_threads";
import { decodeWorkResponse, encodeWorkRequest } from "#protocols/api";
import { ProglogError, systemClock, type WorkRequest } from "#base";
import type { KeptLeases, LeaseKeeper } from "#clients/core";
import type { Connection, DirectAccess } from "../connection/connection.ts";
import * as limits from "../limits.ts";
import { warnings } from "../warnings.ts";
import { LeaseThread, type Plan, type PlanAnswer } from "./lease-thread.ts";

/** The workers of all clients share one event loop, and so one thread. It starts when they have two leases. */
const keepers = new Set<ThreadKeeper>();
let thread: LeaseThread | undefined;
let hasThreadFailed = false;
let leasesTotal = 0;

/** Only on Node.js: a fault in the threads or in HTTP/2 of another runtime can end the process. */
export function leaseKeepersOf(connection: Connection): (() => LeaseKeeper) | undefined {
  const isNode = !("bun" in process.versions || "deno" in process.versions);
  return isNode && connection.directAccess !== undefined
    ? () => new ThreadKeeper(connection)
    : undefined;
}

/** One worker's use of the `LeaseThread`. */
class ThreadKeeper implements LeaseKeeper {
  readonly #connection: Connection;
  #port: MessagePort | undefined;
  #request: WorkRequest | undefined;
  #fromMs = 0;
  #serial = 0;
  #postedMs = 0;
  #postedAccess: DirectAccess | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
    keepers.add(this);
  }

  keep(request: WorkRequest, fromMs: number): void {
    const countBefore = this.#request?.results.length ?? 0;
    if (countBefore === 0 && request.results.length === 0) return;
    leasesTotal += request.results.length - countBefore;
    this.#request = request;
    this.#fromMs = fromMs;
    if (hasThreadFailed) return;
    try {
      if (thread !== undefined) this.#post(thread);
      else if (leasesTotal > 1) {
        thread = new LeaseThread(threadFailed);
        for (const keeper of keepers) keeper.#post(thread);
      }
    } catch (error) {
      threadFailed(error);
    }
  }

  takeKept(): KeptLeases | undefined {
    if (this.#port === undefined || hasThreadFailed) return undefined;
    try {
      const answer = this.#lastAnswer(this.#port);
      if (answer === undefined) return undefined;
      const leases = new Set(this.#request?.results.map(({ lease }) => lease));
      for (const { lease } of decodeWorkResponse(answer.response).refused) leases.delete(lease);
      return { leases, sentMs: this.#postedMs + answer.afterMs };
    } catch (error) {
      threadFailed(error);
      return undefined;
    }
  }

  close(): void {
    if (!keepers.delete(this)) return;
    leasesTotal -= this.#request?.results.length ?? 0;
    this.#port?.close();
    if (keepers.size > 0) return;
    thread?.end();
    thread = undefined;
    hasThreadFailed = false;
  }

  /** Not by an event: after a block, the worker's timer runs first, and would abort the handlers. */
  #lastAnswer(port: MessagePort): PlanAnswer | undefined {
    let last: PlanAnswer | undefined;
    for (let next = receiveMessageOnPort(port); next; next = receiveMessageOnPort(port)) {
      const answer = next.message as PlanAnswer;
      if (answer.serial === this.#serial) last = answer;
    }
    return last;
  }

  #post(to: LeaseThread): void {
    const [request, access] = [this.#request, this.#connection.directAccess];
    if (request === undefined) return;
    this.#postedMs = systemClock.monotonic();
    const plan: Plan = {
      serial: (this.#serial += 1),
      leasesCount: request.results.length,
      leaseMs: request.settings.leaseMs ?? limits.leaseMsDefault,
      delayMs: Math.max(0, this.#fromMs - this.#postedMs),
      // A message would copy the whole pool of a Buffer.
      request: new Uint8Array(encodeWorkRequest(request)),
      access: access === this.#postedAccess ? undefined : access,
    };
    this.#postedAccess = access;
    (this.#port ??= to.open()).postMessage(plan);
  }
}

function threadFailed(error: unknown): void {
  hasThreadFailed = true;
  thread?.end();
  warnings.once(
    `Leases are not extended while handlers block the event loop, because the thread for that has failed: ${ProglogError.from(error).message}`,
  );
}
