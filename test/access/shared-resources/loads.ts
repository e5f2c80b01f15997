/** The pairs of clients in `shared-resources.slow.test.ts`, and the loads that its rows have in common. */
import assert from "node:assert/strict";
import { Transform } from "node:stream";
import { mock } from "node:test";
import type { TestContext } from "node:test";
import { createGunzip } from "node:zlib";
import type { Gunzip } from "node:zlib";
import { setImmediate as nextTurn } from "node:timers/promises";
import { ProglogError, withReserves } from "../../../src/base/index.ts";
import type {
  AppendOrigin,
  ConfigurationMember,
  Observer,
  Sender,
  SharedLimit,
} from "../../../src/base/index.ts";
import { bytes } from "../../../src/groups/consumers/driver/testing/rig.ts";
import { Tails } from "../../../src/server/service/index.ts";
import type { Meter, PartitionReader } from "../../../src/server/service/index.ts";
import { ServedLog } from "../../support/served-log.ts";
import { until } from "../../support/until.ts";

export const KiB = 1024;
export const MiB = 1024 * KiB;
export const FULL = { code: "RESOURCE_EXHAUSTED" };
export const LEADER = { replicaId: 1, name: "leader" } as ConfigurationMember;

/** Two clients, and how much of a limit `alice` may use. */
interface Pair {
  readonly differBy: "principal" | "clientId" | "connection";
  readonly senderOf: (name: string) => Sender;
  /** Undefined if alice invents names, because she can then also use her principal's reserve. */
  readonly fraction?: number;
}

let invented = 0;

export const PAIRS: Readonly<Record<string, Pair>> = {
  "two principals": {
    differBy: "principal",
    senderOf: (subject) => ({ subject }),
    fraction: 3 / 4,
  },
  "a principal that invents a client id for each call, and another": {
    differBy: "principal",
    senderOf: (subject) => ({ subject, clientId: subject === "alice" ? `${invented++}` : "" }),
  },
  "two applications under one principal": {
    differBy: "clientId",
    senderOf: (name) => ({ subject: "service", clientId: name, connection: name }),
    fraction: 3 / 4,
  },
  "two anonymous clients": {
    differBy: "clientId",
    senderOf: (name) => ({ subject: "", clientId: name, connection: name }),
    fraction: 1,
  },
  "two anonymous clients without client ids": {
    differBy: "connection",
    senderOf: (name) => ({ subject: "", clientId: "", connection: name }),
    fraction: 1,
  },
};

export interface Resource {
  /** The limits that report the load. */
  readonly limits?: readonly SharedLimit[];
  /** For each `Shares` and each `waitingMax` that the row fills, the file in `src` that has it. */
  readonly sources?: readonly string[];
  /** Selects the pairs to which the row applies. The default is all. */
  readonly only?: (pair: Pair) => boolean;
  readonly run: (observer: Observer, t: TestContext) => Promise<void> | void;
}

/** The rows outlive their calls, so only a verified name can own them. */
export const isStored = ({ differBy }: Pair): boolean => differBy === "principal";
/** The limit applies before a request names its client. */
export const isBeforeLogin = isStored;
/** A principal's clients take turns for slots, but only another principal finds one free. A row "in turn" covers them. */
export const needsFreeSlot = isStored;
/** Without client ids, a load on many connections looks like many clients. */
export const needsClientIds = ({ differBy, fraction }: Pair): boolean =>
  differBy !== "connection" && fraction !== undefined;
/** The row's server has no authentication. */
export const isAnonymous = ({ fraction }: Pair): boolean => fraction === 1;

/** The pair of the running test. Tests run one at a time. */
let pair: Pair;

export function usePair(next: Pair): void {
  pair = next;
}

export const from = (name: string): AppendOrigin => ({
  ...pair.senderOf(name),
  deadlineMs: undefined,
});
/** The fewest calls of alice that exceed her share of `max`. */
export const beyond = (max: number): number =>
  Math.floor(pair.fraction === undefined ? withReserves(0.75 * max) : pair.fraction * max) + 1;
export const times = <T>(count: number, make: (at: number) => T): T[] =>
  Array.from({ length: count }, (_, at) => make(at));
export const never = <T>(): Promise<T> => new Promise<T>(() => undefined);
export const ignore = (): void => undefined;

/** `take` returns false, or throws, when the client has its share. Returns how often alice has succeeded. */
export function fillThenServe(take: (name: string) => unknown, countMax: number): number {
  const tryTake = (name: string): boolean => {
    try {
      return take(name) !== false;
    } catch (error) {
      assert.equal(ProglogError.from(error).code, FULL.code);
      return false;
    }
  };
  let count = 0;
  for (; tryTake("alice"); count++) assert.ok(count < countMax, "alice has a limit");
  assert.ok(tryTake("bob"), "bob is refused");
  return count;
}

/** A lone client gets exactly its principal's share of `max`. */
export function assertShare(count: number, max: number): void {
  if (pair.fraction === undefined) assert.ok(count < beyond(max));
  else assert.equal(count, beyond(max) - 1);
}

/** Starts calls of alice that stay pending until one is rejected. A call of bob must then be accepted. */
export async function overfill(
  max: number,
  call: (name: string) => Promise<unknown>,
): Promise<void> {
  const rejected: string[] = [];
  const start = async (name: string): Promise<void> => {
    try {
      await call(name);
    } catch (error) {
      if (ProglogError.from(error).code === FULL.code) rejected.push(name);
    }
  };
  times(beyond(max), () => void start("alice"));
  await until(() => rejected.length > 0, "alice has no limit");
  void start("bob");
  await nextTurn();
  assertShare(beyond(max) - rejected.length, max);
  assert.ok(!rejected.includes("bob"), "bob is refused");
}

/** Within one principal no slot is free, so bob takes turns with the first of alice's waiting calls. */
export const placeBehind = (slots: number): number => (needsFreeSlot(pair) ? slots : slots + 1);

/** The account of a new connection. */
export function accountOf(meter: Meter, name: string, onCut: () => void = ignore) {
  const { subject, clientId = "" } = from(name);
  const account = meter.open(onCut, subject);
  account.identify(clientId);
  return account;
}

/** The clients in the order in which they were served. */
export class Order {
  readonly served: string[] = [];

  /** A refusal is not noted. */
  note(subject: string, call: Promise<unknown>): Promise<unknown> {
    return call.then(
      () => this.served.push(subject),
      (error: unknown) =>
        assert.deepEqual([subject, ProglogError.from(error).code], ["alice", FULL.code]),
    );
  }

  /** Starts `count` calls of alice and then one of bob, and waits for all. */
  async race(count: number, call: (subject: string, at: number) => Promise<unknown>) {
    const load = times(count, (at) => this.note("alice", call("alice", at)));
    await Promise.all([...load, this.note("bob", call("bob", count))]);
    return this;
  }

  bobFollowsAtMost(count: number): void {
    const place = this.served.indexOf("bob");
    assert.ok(place >= 0 && place <= count, `bob has place ${place} of ${this.served.length}`);
  }
}

/** A log with one record, and partitions of it whose reads for alice never end. */
export async function disk(observer?: Observer) {
  const log = await ServedLog.start();
  await log.append({ value: bytes("x") });
  const partitionOf = (subject: string): PartitionReader =>
    log.readerWith({
      readCached: () => undefined,
      read: (offset, size) => (subject === "alice" ? never() : log.reader.read(offset, size)),
    });
  return { log, tails: new Tails(log, { observer }), partitionOf };
}

/**
 * Makes decompressions finish in the order in which they start. The server controls only the start order: while the
 * kernel suspends the thread with bob's job, another thread can finish any number of alice's jobs.
 */
export function gunzipInStartOrder(): Disposable {
  let previous: Promise<unknown> = Promise.resolve();
  const prototype = Object.getPrototypeOf(createGunzip().destroy()) as Gunzip;
  const end = mock.method(prototype, "end", function (this: Gunzip, block: Uint8Array) {
    void previous.then(() => Transform.prototype.end.call(this, block, "binary"));
    previous = new Promise((resolve) => this.once("close", resolve));
    return this;
  });
  return { [Symbol.dispose]: () => end.mock.restore() };
}
