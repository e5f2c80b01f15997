import assert from "node:assert/strict";
import { setImmediate as afterTurn } from "node:timers/promises";
import { ProglogError } from "#base";
import type { AppendAnswer, Clock, ErrorCode, RecordInput } from "#base";
import { ENTRY_TYPE } from "#storage/log";
import type { Entry } from "#storage/log";
import type { ReplicaOptions } from "../options.ts";
import { ProducerTable } from "../producers/producers.ts";
import { Replica } from "../replica.ts";
import { FakeLog } from "./fake-log.ts";

/** A clock that the test advances. */
export class FakeClock implements Clock {
  ms = 1_000_000;
  readonly #timers = new Set<{ readonly at: number; readonly callback: () => void }>();

  now(): number {
    return this.ms;
  }
  monotonic(): number {
    return this.ms;
  }
  after(ms: number, callback: () => void): () => void {
    const timer = { at: this.ms + ms, callback };
    this.#timers.add(timer);
    return () => void this.#timers.delete(timer);
  }
  get timerCount(): number {
    return this.#timers.size;
  }
  /** Advances by `ms` and runs due timers. */
  advance(ms: number): void {
    this.ms += ms;
    for (const timer of [...this.#timers]) {
      if (timer.at > this.ms || !this.#timers.delete(timer)) continue;
      timer.callback();
    }
  }
}

export interface Fixture {
  readonly log: FakeLog;
  readonly clock: FakeClock;
  readonly replica: Replica;
}

/** A leading replica with a log in memory. */
export async function startFixture(
  prepare: (log: FakeLog) => void = () => undefined,
  options: Partial<ReplicaOptions> = {},
): Promise<Fixture> {
  const clock = new FakeClock();
  const producers = new ProducerTable();
  const log = new FakeLog(producers);
  prepare(log);
  const replica = await Replica.start({ ...fixtureOptions, log, producers, clock, ...options });
  return { log, clock, replica };
}

export const fixtureOptions: Pick<ReplicaOptions, "replicaId" | "describe"> = {
  replicaId: 7,
  describe: () => ({
    clusterId: "c",
    id: "one",
    rpcAddress: "127.0.0.1:1",
    httpAddress: "",
    fsyncRelaxed: false,
  }),
};

/** Entries that contain records. */
export function recordEntries({ entries }: { readonly entries: readonly Entry[] }): Entry[] {
  return entries.filter((entry) => entry.type === ENTRY_TYPE.records);
}

export function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

export const record: RecordInput = { value: bytesOf("v") };

export const offsets = (answers: readonly AppendAnswer[]): number[] =>
  answers.map(({ baseOffset }) => baseOffset);

/** Checks that the promise rejects with this code and this value of `notAppended`. */
export async function rejects(
  promise: Promise<unknown>,
  code: ErrorCode,
  notAppended: boolean,
): Promise<ProglogError> {
  const error = await promise.then(
    () => assert.fail(`resolved instead of ${code}`),
    (caught: unknown) => caught,
  );
  assert.ok(error instanceof ProglogError, String(error));
  assert.equal(`${error.code} ${error.notAppended}`, `${code} ${notAppended}`);
  return error;
}

/** Whether a promise is pending after all other tasks have run. */
export async function isPending(promise: Promise<unknown>): Promise<boolean> {
  let settled = false;
  const settle = (): void => void (settled = true);
  promise.then(settle, settle);
  for (let turn = 0; turn < 3; turn++) await afterTurn();
  return !settled;
}
