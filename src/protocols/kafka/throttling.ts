/**
 * Applies quotas to Kafka's clients. A response reports in `throttle_time_ms` how long the client should wait (KIP-219).
 * The server enforces that time itself, because librdkafka and clients from before KIP-219 do not wait. Kafka stops
 * reading the whole connection for this, but here only Produce and Fetch are delayed.
 */
import type { ClientSession, QuotaMark } from "#server/service";
import * as clientLimits from "../../server/service/clients/limits.ts";
import * as limits from "./limits.ts";

/** From this Fetch version on, the throttle time is the wait ahead. Before, it is the time that has passed. */
const FETCH_CLIENT_WAITS_SINCE = 8;

/**
 * Decides when a connection may read its next Produce request.
 *
 * A request is charged when it starts, and the next one waits until that charge is paid. A client that observes the
 * throttle time therefore never waits in the server, where its request could time out, however many connections share
 * its quota.
 */
export class ProducePace {
  readonly #onChange: () => void;
  /** The mark that the next request waits for. */
  #mark: QuotaMark | undefined;
  #hasProduced = false;
  #hold: { readonly sinceMs: number; readonly end: () => void } | undefined;
  #cancelTimer: (() => void) | undefined;

  /** `onChange` is called regularly while a request is held, and must call `holds` again. */
  constructor(onChange: () => void) {
    this.#onChange = onChange;
  }

  get isHolding(): boolean {
    return this.#hold !== undefined;
  }

  /** If false, the next request needs no call of `holds`. */
  get mayHold(): boolean {
    return this.#mark !== undefined || !this.#hasProduced;
  }

  /** Whether the Produce request at the head of the connection must wait. */
  holds(client: ClientSession): boolean {
    const nowMs = client.clock.monotonic();
    const delayMs = this.#hasProduced ? client.delayMs(this.#mark) : this.#firstMs(client, nowMs);
    if (delayMs <= 0) {
      this.#hasProduced = true;
      this.#mark = undefined;
      this.close();
      return false;
    }
    this.#hold ??= { sinceMs: nowMs, end: client.beginThrottled() };
    this.#cancelTimer ??= client.clock.after(Math.min(delayMs, clientLimits.quotaCheckMs), () => {
      this.#cancelTimer = undefined;
      this.#onChange();
    });
    return true;
  }

  charge(client: ClientSession, bytes: number): void {
    this.#mark = client.produced(bytes);
  }

  /** The `throttle_time_ms` of a Produce response. */
  throttleTimeMs(client: ClientSession, mark: QuotaMark | undefined): number {
    const delayMs = Math.min(client.delayMs(mark), limits.kafkaThrottleMsMax);
    if (delayMs > 0) client.countDelay(delayMs);
    return delayMs;
  }

  /** The mark of the request that was charged last. */
  get mark(): QuotaMark | undefined {
    return this.#mark;
  }

  close(): void {
    this.#cancelTimer?.();
    this.#hold?.end();
    this.#hold = this.#cancelTimer = undefined;
  }

  /**
   * The delay of a connection's first request. It waits for the debt of the other connections, or a client could evade
   * its quota by reconnecting. The wait is limited, because this client has not been told a throttle time.
   */
  #firstMs(client: ClientSession, nowMs: number): number {
    this.#mark ??= client.produced(0);
    const heldMs = nowMs - (this.#hold?.sinceMs ?? nowMs);
    return Math.min(client.delayMs(this.#mark), limits.kafkaFirstProduceHoldMsMax - heldMs);
  }
}

/** The part of a `KafkaCall` that is needed here. */
interface FetchCall {
  readonly session: ClientSession;
  readonly version: number;
  readonly ending: AbortSignal;
}

/** What a quota allows one Fetch request. */
export interface FetchAllowance {
  /** The limit for the records in the response. If 0, it must have none; otherwise it may have at least one batch. */
  readonly bytesMax: number;
  readonly heldMs: number;
}

const UNLIMITED: FetchAllowance = { bytesMax: Infinity, heldMs: 0 };

/**
 * Waits for the client's turn, but only briefly: kafkajs sends heartbeats only between fetches, and other clients may
 * have queued one behind this request. The wait ignores `maxWaitMs`, so that a client cannot poll in a busy loop.
 */
export function fetchAllowance({
  session,
  ending,
}: FetchCall): FetchAllowance | Promise<FetchAllowance> {
  const bytesMax = (): number => session.throttle("consumer_byte_rate")?.readBytes ?? Infinity;
  if (session.polls.take()) {
    return bytesMax() === Infinity ? UNLIMITED : { bytesMax: bytesMax(), heldMs: 0 };
  }
  const sinceMs = session.clock.monotonic();
  return session.polls.wait(limits.kafkaFetchThrottleMsMax, ending).then((isTaken) => ({
    bytesMax: isTaken ? bytesMax() : 0,
    heldMs: Math.ceil(session.clock.monotonic() - sinceMs),
  }));
}

/** The `throttle_time_ms` of a Fetch response whose records have been charged. */
export function fetchThrottleTimeMs(call: FetchCall, { heldMs }: FetchAllowance): number {
  if (call.version < FETCH_CLIENT_WAITS_SINCE) return heldMs;
  const debtMs = call.session.throttle("consumer_byte_rate")?.delayMs() ?? 0;
  const delayMs = Math.min(debtMs, limits.kafkaFetchThrottleMsMax);
  if (delayMs > 0) call.session.countDelay(delayMs);
  return delayMs;
}
