import { Deque, RoundRobinQueue } from "#base";
import * as limits from "../limits.ts";

type Step = () => void;

/**
 * Spreads the computation of TLS handshakes over event loop turns, so that thousands of reconnecting clients cannot
 * delay Raft's heartbeats. SASL needs nothing here: its messages are requests, which `ShortSteps` paces.
 *
 * The unit is a step: the work for one message that has already arrived. A connection that waits for its client
 * therefore delays no other. Each connection has at most one queued step, so the connection limit bounds the queues.
 *
 * - Handshakes that have begun go before new ones, because their deadlines are running.
 * - New handshakes take turns by host.
 * - Peers get every second step. They do not get all, because any client can claim to be a peer at this stage.
 */
export class HandshakePacer {
  readonly #peers = new Deque<Step>();
  readonly #begun = new Deque<Step>();
  readonly #new = new RoundRobinQueue<Step>();
  readonly #now: () => number;
  #wasPeer = false;
  #isScheduled = false;
  #hasAccepted = false;
  /** Until this time, accepting connections goes before handshakes; see `accepted`. */
  #yieldsUntilMs = 0;

  constructor(now: () => number = () => performance.now()) {
    this.#now = now;
  }

  /** Queues the first step of a client's handshake. */
  begin(host: string, step: Step): void {
    this.#new.push(host, step);
    this.#schedule();
  }

  /** Queues a later step of a client's handshake, or the teardown of its connection. */
  continue(step: Step): void {
    this.#begun.push(step);
    this.#schedule();
  }

  /** Queues any step of a connection that claims to come from another server. */
  forPeer(step: Step): void {
    this.#peers.push(step);
    this.#schedule();
  }

  /**
   * Reports a new connection. libuv accepts only one connection per port and turn. If every turn also computed a
   * handshake, the backlog would stay in the kernel's queue, where a peer cannot overtake clients. While connections
   * keep arriving, handshakes therefore get only half of the time.
   */
  accepted(): void {
    this.#hasAccepted = true;
  }

  get #length(): number {
    return this.#peers.length + this.#begun.length + this.#new.length;
  }

  /**
   * Schedules the steps of one turn. Each has its own immediate, so that the ticks and promises that a step starts have
   * run, and count towards the turn's time, before the next step.
   */
  #schedule(): void {
    if (this.#isScheduled || this.#length === 0) return;
    this.#isScheduled = true;
    let startMs = 0;
    let yields = false;
    setImmediate(() => {
      startMs = this.#now();
      yields = this.#hasAccepted && startMs < this.#yieldsUntilMs;
      this.#hasAccepted = false;
    });
    const step = (): void => {
      if (!yields && this.#now() - startMs < limits.handshakeMsPerTurn) this.#next()?.();
    };
    for (let count = 0; count < limits.handshakeStepsPerTurn; count++) setImmediate(step);
    setImmediate(() => {
      const endMs = this.#now();
      if (!yields) this.#yieldsUntilMs = endMs + (endMs - startMs);
      this.#isScheduled = false;
      this.#schedule();
    });
  }

  #next(): Step | undefined {
    const hasClients = this.#length > this.#peers.length;
    this.#wasPeer = this.#peers.length > 0 && !(this.#wasPeer && hasClients);
    return this.#wasPeer ? this.#peers.shift() : (this.#begun.shift() ?? this.#new.shift());
  }
}

let shared: HandshakePacer | undefined;

/** Returns the pacer that all ports of this process share, as they share its event loop. */
export function processPacer(): HandshakePacer {
  return (shared ??= new HandshakePacer());
}
