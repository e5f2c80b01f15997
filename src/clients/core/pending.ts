/** The topic methods that look up a pending record by its id. */
import { checkPendingCall, ProglogError, readable } from "#base";
import type { RecordHeader, ValueReader } from "#base";
import type { AdminPorts } from "./admin/admin.ts";
import { checkOptions } from "./admin/options.ts";
import type { SignalOptions } from "./admin/options.ts";
import { delayOf } from "./schedule.ts";

/** A pending delayed record or schedule. */
export interface PendingRecord extends ValueReader {
  readonly id: string;
  /** When the record is due; for a schedule, its next occurrence. */
  readonly at: Date;
  readonly key: Uint8Array | null;
  readonly value: Uint8Array | null;
  readonly headers: readonly RecordHeader[];
  /** Absent if the record gets its timestamp when it becomes due and is appended. */
  readonly timestampMs?: number;
  /** Absent if the key determines the partition. */
  readonly partition?: number;
  readonly cron?: string;
  readonly timeZone?: string;
  readonly overlap?: "skip";
  /** Why the last occurrence of a schedule was not appended. */
  readonly problem?: string;
}

export type RescheduleOptions = SignalOptions &
  (
    | { readonly delayMs: number; readonly at?: undefined }
    | { readonly at: Date | number; readonly delayMs?: undefined }
  );

/** The pending-record calls for one topic. With `create`, a missing topic counts as having no pending records. */
export class PendingCalls {
  readonly #ports: AdminPorts;
  readonly #log: string;
  readonly #create: boolean;

  constructor(ports: AdminPorts, log: string, create = false) {
    this.#ports = ports;
    this.#log = log;
    this.#create = create;
  }

  async get(id: string, options: SignalOptions): Promise<PendingRecord | undefined> {
    checkOptions("pending()", options, { signal: true });
    checkPendingCall(this.#log, id);
    const call = this.#ports.call("GetPending", { log: this.#log, id }, options.signal);
    const { record = null } = (await this.#unlessMissing(call)) ?? {};
    if (record === null) return undefined;
    const { atMs, key, value, headers, timestampMs, partition } = record;
    const { cron, timeZone, overlap, problem } = record;
    return readable({
      id,
      at: new Date(atMs),
      key,
      value,
      headers,
      ...(timestampMs !== 0 && { timestampMs }),
      ...(partition !== null && { partition }),
      ...(cron !== "" && { cron }),
      ...(timeZone !== "" && { timeZone }),
      ...(overlap === "skip" && { overlap: "skip" as const }),
      ...(problem !== "" && { problem }),
    });
  }

  async reschedule(id: string, options: RescheduleOptions): Promise<boolean> {
    checkOptions("reschedule()", options, { delayMs: true, at: true, signal: true });
    const { delayMs, atMs } = delayOf(options);
    const request = { log: this.#log, id, delayMs, atMs };
    checkPendingCall(this.#log, id, request);
    const call = this.#ports.call("Reschedule", request, options.signal);
    return (await this.#unlessMissing(call))?.wasPending ?? false;
  }

  async tryCancel(id: string, options: SignalOptions): Promise<boolean> {
    checkOptions("tryCancel()", options, { signal: true });
    checkPendingCall(this.#log, id);
    const call = this.#ports.call("TryCancel", { log: this.#log, id }, options.signal);
    return (await this.#unlessMissing(call))?.wasPending ?? false;
  }

  #unlessMissing<T>(call: Promise<T>): Promise<T | undefined> {
    return call.catch((caught: unknown) => {
      if (this.#create && ProglogError.from(caught).code === "UNKNOWN_LOG") return undefined;
      throw caught;
    });
  }
}
