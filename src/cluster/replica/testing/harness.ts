import assert from "node:assert/strict";
import { setImmediate as afterTurn } from "node:timers/promises";
import { ProglogError, seededRandom, soleVoter } from "#base";
import type { AppendResponse, Clock, ErrorCode, RecordInput } from "#base";
import { ENTRY_TYPE, Log } from "#storage/log";
import type { Entry, LogOptions } from "#storage/log";
import type { ReplicaOptions } from "../options.ts";
import { ProducerTable } from "../producers/producers.ts";
import { Replica } from "../replica.ts";
import { HoldingDisk } from "./holding-disk.ts";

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

export interface LogFixture {
  readonly log: Log;
  readonly disk: HoldingDisk;
  readonly producers: ProducerTable;
  /** The log has a clock of its own, so that its timers write nothing while a test advances the replica's. */
  readonly logClock: FakeClock;
}

export interface Fixture extends LogFixture {
  readonly clock: FakeClock;
  readonly replica: Replica;
}

/** A new log of a sole voter on the simulated disk. It needs no closing. */
export async function openLogFixture(options: Partial<LogOptions> = {}): Promise<LogFixture> {
  const disk = new HoldingDisk();
  const producers = new ProducerTable();
  const logClock = new FakeClock();
  await disk.makeDirectory("/log");
  const log = await Log.open({
    directory: "/log",
    disk,
    clock: logClock,
    random: seededRandom(1),
    state: producers,
    initial: { configuration: soleVoter({ replicaId: 7, name: "one" }), vote: 7 },
    ...options,
  });
  return { log, disk, producers, logClock };
}

/** Starts a leader on a log from `openLogFixture`. */
export async function startFixture(
  logOptions: Partial<LogOptions> = {},
  options: Partial<ReplicaOptions> = {},
): Promise<Fixture> {
  const opened = await openLogFixture(logOptions);
  const { log, producers } = opened;
  const clock = new FakeClock();
  const replica = await Replica.start({ ...fixtureOptions, log, producers, clock, ...options });
  return { ...opened, clock, replica };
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

/** All written entries. */
export function entriesOf(log: Log): Promise<Entry[]> {
  return log.entries.read(log.entries.firstIndex, { maxBytes: 64 * 1024 * 1024 });
}

/** The written entries that contain records. */
export async function writtenRecords(log: Log): Promise<Entry[]> {
  return (await entriesOf(log)).filter((entry) => entry.type === ENTRY_TYPE.records);
}

export function bytesOf(text: string): Uint8Array {
  return new TextEncoder().encode(text);
}

export const record: RecordInput = { value: bytesOf("v") };

export const offsets = (responses: readonly AppendResponse[]): number[] =>
  responses.map(({ baseOffset }) => baseOffset);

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
