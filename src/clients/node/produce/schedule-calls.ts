import { decodeScheduleResponse } from "#api/codecs";
import { hasCode, ProglogError, type ScheduleResult } from "#base";
import { type Connection, decodeServerResponse } from "../connection/connection.ts";
import { Deadline } from "../connection/throttling.ts";
import { WorkStreams } from "../consume/work-streams.ts";
import * as limits from "../limits.ts";

/** Makes single attempts of `Schedule` calls. Jobs that follow each other closely share a stream, which is cheaper. */
export class ScheduleCalls {
  readonly #connection: Connection;
  readonly #streams: WorkStreams;
  #jobsAcceptedAtMs = -Infinity;

  constructor(connection: Connection) {
    this.#connection = connection;
    this.#streams = new WorkStreams(connection, "ScheduleStream");
  }

  /**
   * `areJobs` means that every change has a `jobId`. Other changes use no stream: one that ends can leave the outcome
   * of a request unknown, and not all of them can be retried then. For `latestMs`, see `UnaryOptions`.
   */
  async send(
    request: Buffer,
    timeoutMs: number,
    areJobs: boolean,
    latestMs?: number,
  ): Promise<ScheduleResult[]> {
    const isBusy = areJobs && performance.now() - this.#jobsAcceptedAtMs < limits.workStreamIdleMs;
    const results = await (isBusy
      ? this.#streamed(request, timeoutMs)
      : this.#unary(request, timeoutMs, latestMs));
    if (areJobs) this.#jobsAcceptedAtMs = performance.now();
    return results;
  }

  #unary(request: Buffer, timeoutMs: number, latestMs?: number): Promise<ScheduleResult[]> {
    return this.#connection.unary("Schedule", request, decodeScheduleResponse, {
      timeoutMs,
      latestMs,
    });
  }

  async #streamed(request: Buffer, timeoutMs: number): Promise<ScheduleResult[]> {
    const timeout = new AbortController();
    const deadline = new Deadline(timeoutMs, this.#connection.throttled.appends);
    let dueAtMs = deadline.atMs;
    const check = (): void => {
      const postponedMs = deadline.atMs - dueAtMs;
      dueAtMs += postponedMs;
      if (postponedMs >= 1) timer = setTimeout(check, Math.ceil(postponedMs));
      else timeout.abort();
    };
    let timer = setTimeout(check, Math.ceil(timeoutMs));
    try {
      return decodeServerResponse(
        decodeScheduleResponse,
        await this.#streams.call(request, timeout.signal),
      );
    } catch (error) {
      this.#jobsAcceptedAtMs = -Infinity;
      // A proxy may pass only the methods that it knows.
      if (hasCode(error, "UNKNOWN_METHOD")) return await this.#unary(request, timeoutMs);
      if (!timeout.signal.aborted) throw error;
      throw new ProglogError("DEADLINE_EXCEEDED", this.#connection.timeoutMessage(timeoutMs));
    } finally {
      clearTimeout(timer);
    }
  }
}
