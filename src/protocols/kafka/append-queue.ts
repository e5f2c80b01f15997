import { Deque, onAbort } from "#base";
import { memoryPlan } from "#memory";
import * as limits from "./limits.ts";
import { Allocation, Pool } from "./memory-pool.ts";

/**
 * Creates the pool that limits the bytes of in-flight appends across a server's Kafka connections. It does not check
 * the process-wide request memory (`Meter`), because each batch is already counted there as part of its request.
 */
export function appendingPool(): Pool {
  return new Pool(memoryPlan().kafkaAppendingBytes, { free: Infinity }, () => undefined);
}

interface Waiting {
  readonly bytes: number;
  readonly subject: string;
  readonly timeout: AbortSignal;
  readonly begin: (allocation: Allocation) => void;
}

/**
 * Passes a connection's batches to the log in order, as fast as the log commits them. One request can be several times
 * larger than the log's limit on pending appends. Without this queue, the log would reject the excess batches, and the
 * client would have to resend them.
 *
 * Each connection asks the shared pool for capacity for only one batch at a time. Connections are therefore served
 * round robin, and a small request does not wait for all batches of a large request. The queue needs no size limit,
 * because its batches already count against the request memory limit.
 */
export class AppendQueue {
  readonly #pool: Pool;
  readonly #waiting = new Deque<Waiting>();
  readonly #closing = new AbortController();

  constructor(pool: Pool) {
    this.#pool = pool;
  }

  /**
   * Calls `append` once all earlier appends have begun and the pool has capacity for the batch.
   *
   * If `timeout` fires or the queue is closed first, the queue still calls `append`, without reserving capacity, and
   * `append` must reject the batch. The queue never rejects a batch itself, because `ProducerOrder` must see the
   * rejection before the producer's next batch begins.
   */
  run<T>(
    bytes: number,
    subject: string,
    timeout: AbortSignal,
    append: () => Promise<T>,
  ): Promise<T> {
    // Add a fixed overhead to each batch, so that the pool's byte limit also bounds the number of batches.
    const cost = bytes + limits.kafkaElementBytes;
    if (this.#waiting.length === 0) {
      const allocation = new Allocation();
      if (this.#pool.tryTake(allocation, cost)) return this.#holding(allocation, append);
    }
    return new Promise((resolve) => {
      const begin = (allocation: Allocation): void => resolve(this.#holding(allocation, append));
      this.#waiting.push({ bytes: cost, subject, timeout, begin });
      if (this.#waiting.length === 1) void this.#drain();
    });
  }

  close(): void {
    this.#closing.abort();
  }

  async #holding<T>(allocation: Allocation, append: () => Promise<T>): Promise<T> {
    try {
      return await append();
    } finally {
      this.#pool.release(allocation);
    }
  }

  async #drain(): Promise<void> {
    const pool = this.#pool;
    for (let first = this.#waiting.peek(); first !== undefined; first = this.#waiting.peek()) {
      const { bytes, subject, timeout, begin } = first;
      const signals = [timeout, this.#closing.signal];
      const allocation = new Allocation();
      if (!signals.some(({ aborted }) => aborted) && !pool.tryTake(allocation, bytes)) {
        const stops = signals.map((each) => onAbort(each, () => pool.release(allocation)));
        await pool.wait(allocation, bytes, subject);
        for (const stop of stops) stop();
      }
      begin(allocation);
      this.#waiting.shift();
    }
  }
}
