/** What a worker needs from its client, or from the simulator. */
import type {
  Clock,
  HeldRange,
  LinkedServer,
  ProducerRecord,
  Random,
  RecordInput,
  WorkRequest,
  WorkResponse,
} from "#base";
import type { Consumer, Delivery } from "./consumer-types.ts";

export interface WorkerPorts {
  /** Makes one attempt. The worker handles retries, and aborts the signal on a timeout. */
  work(request: WorkRequest, signal: AbortSignal): Promise<WorkResponse>;
  readonly clock: Clock;
  readonly random: Random;
  /** Calls back after pending I/O. Default: a timer of 0 ms. */
  readonly nextTurn?: ((callback: () => void) => void) | undefined;
  /** The name of a new worker. Default: a random one. */
  readonly workerName?: (() => string) | undefined;
  /** Called for each worker. Without it, leases are extended only while the event loop is not blocked. */
  readonly leaseKeeper?: (() => LeaseKeeper) | undefined;
  warn(text: string): void;
  /** Called at the end of the topic if the server has not reported which records open transactions hold back. */
  readonly heldBack?: ((topic: string) => Promise<readonly HeldRange[]>) | undefined;
  /** Encodes the strings of an output. Throws `INVALID_ARGUMENT`. */
  inBytes(record: ProducerRecord): RecordInput;
  /** The bytes that the protocol adds to each output and each of its headers, beyond their size in a batch. */
  readonly framingBytes?: number | undefined;
  /**
   * The client's `recordBytesMax` option. If it is above the default, it also determines the limit on one record's
   * total outputs.
   */
  readonly recordBytesMax?: number | undefined;
  /** Called when a consumer starts. The returned function is called when it has ended. */
  readonly started?: ((consumer: RunningConsumer) => () => void) | undefined;
  /** The test server in this process that the client calls, if any. */
  readonly testServer?: (() => LinkedServer | undefined) | undefined;
  /** Starts the span of a handler; undefined if the program does not trace. */
  readonly trace?: ((record: Delivery, group: string) => HandlerSpan | undefined) | undefined;
}

/** Extends leases from a separate thread, so that they do not expire while handlers block the event loop. */
export interface LeaseKeeper {
  /** Repeats this call from the monotonic time `fromMs` on, replacing the previous request. */
  keep(request: WorkRequest, fromMs: number): void;
  /** The leases that the keeper's latest call has extended. Undefined if there is no new response. */
  takeKept(): KeptLeases | undefined;
  close(): void;
}

export interface KeptLeases {
  readonly leases: Iterable<string>;
  /** The call was not sent before this time. */
  readonly sentMs: number;
}

/** A consumer that has started. Its `close` can resolve before the consumer has ended. */
export type RunningConsumer = Pick<Consumer, "close">;

export interface HandlerSpan {
  /** Calls the handler with this span as the active one. */
  within(call: () => unknown): unknown;
  /** Returns the output with headers that propagate the trace. */
  carriedBy(output: RecordInput): RecordInput;
  /** `failure` is the message of the handler's error. */
  end(failure: string | undefined): void;
}

export function nextTurn(ports: WorkerPorts, callback: () => void): void {
  if (ports.nextTurn === undefined) ports.clock.after(0, callback);
  else ports.nextTurn(callback);
}
