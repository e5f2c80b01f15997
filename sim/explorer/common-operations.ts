import { setImmediate as nextTurn } from "node:timers/promises";
import { idleFenceDelayMs, idleFenceMs, reclaimWaitMs } from "../../src/storage/log/limits.ts";
import { checkVerify } from "./checks.ts";
import type { Driver, Operation } from "./driver.ts";
import { readConcurrently } from "./reads.ts";

export const REWRITES: RegExp = /^rename \S+tmp to \d+\.log$/m;
export const DELETES: RegExp = /^unlink \d+\.log$/m;
export const ROLLS: RegExp = /^create \d+\.log$/m;
export const READS: RegExp = /^read \d+\.log$/m;

/** The first pass starts the grace period for retention, and the second one does the work. */
export async function reclaimInBackground({ machine: { clock } }: Driver): Promise<void> {
  await clock.step("log.reclaim");
  clock.skip(reclaimWaitMs);
  await clock.step("log.reclaim");
}

export function eraseInBackground({ machine }: Driver): Promise<void> {
  return machine.clock.step("log.erasure");
}

export function scrubSides({ machine, log }: Driver): Promise<void> {
  return machine.clock.step("log.scrub-sides", log.entries.segmentCount);
}

export function scrub({ machine, log }: Driver): Promise<void> {
  return machine.clock.step("log.scrub", log.entries.segmentCount - 1);
}

/** Ends a burst of appends with the idle fence. */
export async function rest({ machine }: Driver): Promise<void> {
  // The appender sets the timer a few microtasks after it has acknowledged the last entry.
  await nextTurn();
  // With this much time gone, that timer writes the fence too, and no other timer has to fire.
  machine.clock.skip(idleFenceDelayMs);
  machine.clock.fireNext(idleFenceMs);
  await nextTurn();
}

/** The operations that are the same for every driver. */
export const COMMON_OPERATIONS: Readonly<Record<string, Operation>> = {
  read: { run: (driver) => readConcurrently(driver, 900), evidence: READS },
  verify: { run: checkVerify, evidence: READS },
  scrub: { run: scrub, evidence: READS },
  "scrub-sides": { run: scrubSides, evidence: /^read \d+\.index$/m, covers: ["edit metadata"] },
  erasure: { run: eraseInBackground, evidence: REWRITES, covers: ["task rewrite", "edit rewrite"] },
  close: { run: (driver) => driver.close(), evidence: /^close raft\.state$/m },
};
