/** What the tests of backups and of the archive's writer share. Time is simulated. */
import assert from "node:assert/strict";
import { setImmediate as nextTurn } from "node:timers/promises";
import { World } from "../../sim/world/index.ts";
import { planRestore, readArchive, restoreLog } from "../../src/storage/archive/index.ts";
import type { ArchiveView, RestoreTarget } from "../../src/storage/archive/index.ts";
import { keyOf } from "../../src/storage/archive/packs/row.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import type { Clock } from "../../src/base/index.ts";
import { Program, Server, START_MS } from "./log-program.ts";

export const ORDERS = { topicId: 2, partition: 0 } as const;

/** A program with records in `ORDERS`, some segments long. */
export function orders(count: number, program: Program = new Program()): Program {
  if (program.lastIndex === 1) program.create("orders");
  for (let at = 0; at < count; at++) program.append(ORDERS);
  return program;
}

export async function serverOf(program: Program): Promise<Server> {
  return (await Server.open()).follow(program);
}

export class Time {
  readonly #world = new World(1);
  /** It begins shortly after the entries of a program. */
  readonly clock: Clock = this.#world.clock(START_MS + 60_000 - this.#world.clock().now());

  /** Runs all timers within `ms`, or until the condition holds. */
  async pass(ms: number, isEnough: () => boolean = () => false): Promise<void> {
    const untilMs = this.#world.nowMs + ms;
    do await nextTurn();
    while (!isEnough() && this.#world.step(untilMs));
  }

  /** Small steps, because work that gives way to the event loop has no timer. */
  async until(holds: () => boolean, msMax = 120_000): Promise<void> {
    for (let ms = 0; ms < msMax && !holds(); ms += 50) await this.pass(50, holds);
    assert.ok(holds(), `not within ${msMax} ms: ${String(holds)}`);
  }

  async answer<T>(promise: Promise<T>): Promise<T> {
    let isSettled = false;
    void Promise.allSettled([promise]).then(() => (isSettled = true));
    await this.until(() => isSettled);
    return promise;
  }

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => void this.clock.after(ms, resolve));
  }
}

export async function viewOf({ objects }: MemoryStore): Promise<ArchiveView> {
  return (await readArchive(new MemoryStore(objects))) ?? assert.fail("there is no archive");
}

/** Restores, compares the result with the program, and returns its index. */
export async function assertRestores(
  { objects }: MemoryStore,
  program: Program,
  index?: number,
): Promise<number> {
  const store = new MemoryStore(new Map(objects));
  const target: RestoreTarget = index === undefined ? { kind: "end" } : { kind: "index", index };
  const plan = await planRestore({ store, target });
  const { log, producers } = await Server.open();
  await restoreLog({ store, plan, log });
  await log.startAsOf(plan.index);
  await program.check(log, producers, index ?? program.lastIndex);
  return plan.index;
}

export function keysWith({ objects }: MemoryStore, text: string): string[] {
  return [...objects].flatMap(([key, bytes]) => (Buffer.from(bytes).includes(text) ? key : []));
}

/** Asserts that the store has exactly the objects that a restore can use. */
export async function assertSwept(store: MemoryStore): Promise<void> {
  const { head, packs, tail } = await viewOf(store);
  const keys = [...store.keys("packs/"), ...store.keys("tail/")];
  assert.deepEqual(keys, [...packs, ...tail].map(keyOf));
  assert.equal(store.keys("pages/").length, head.pages.length);
}
