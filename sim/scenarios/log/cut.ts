import type { Log } from "../../../src/storage/log/index.ts";
import type { Violation } from "../../checkers/index.ts";
import type { FaultDisk } from "../../disk/index.ts";
import { ENTRIES, filledLog, noopOf, open } from "./engine.ts";

/** The truncation removes two segments and a part of a third. */
const FROM = 15;
const ADDED = 4;

/**
 * The end of a log of several segments is truncated and replaced, with a power failure at each disk
 * call. The log must open undamaged, with the whole old end or nothing of it. Entries that were
 * reported as removed must not return, neither before new entries nor after them.
 */
export async function cutAndPower(): Promise<readonly Violation[]> {
  const { disk: before } = await filledLog();
  for (const keep of ["none", "all"] as const) {
    for (let calls = 0; ; calls++) {
      const disk = before.clone();
      const log = await open(disk);
      disk.stopAfter(disk.callCount + calls);
      const said = { isCut: false, added: 0 };
      const done = replaceEnd(log, said).then(() => true);
      const isDone = await Promise.race([done, disk.stopped.then(() => false)]);
      const when = `power failure that keeps ${keep}, after ${calls} disk calls of a truncation`;
      const violations = await check(disk.crash({ keep }), said, when);
      if (violations.length > 0) return violations;
      if (isDone) break;
    }
  }
  return [];
}

async function replaceEnd(log: Log, said: { isCut: boolean; added: number }): Promise<void> {
  await log.truncation.removeFrom(FROM);
  said.isCut = true;
  for (let i = 0; i < ADDED; i++) {
    log.append(noopOf(FROM + i, 2));
    await log.sync();
    said.added += 1;
  }
}

async function check(
  disk: FaultDisk,
  { isCut, added }: { readonly isCut: boolean; readonly added: number },
  when: string,
): Promise<Violation[]> {
  const violations: Violation[] = [];
  const report = (rule: string, message: string): void => {
    violations.push({ rule, message: `${when}: ${message}` });
  };
  try {
    const log = await open(disk);
    if (log.repairs.damage.length > 0) report("I10", "the log reports damage");
    const { lastIndex } = log;
    const terms: number[] = [];
    for (let index = 1; index <= lastIndex; index++) {
      terms.push((await log.entries.termAt(index)) ?? 0);
    }
    const kept = terms.slice(0, FROM - 1);
    if (kept.length < FROM - 1 || kept.some((term) => term !== 1)) {
      report("I7", "the front of the log is missing");
    }
    const end = terms.slice(FROM - 1);
    if (end.includes(2) && end.includes(1)) report("I12", "the log has old and new entries");
    if (isCut && end.includes(1)) report("I12", "truncated entries have returned");
    if (end.filter((term) => term === 2).length < added) report("I7", "new entries are missing");
    if (lastIndex > ENTRIES) report("I12", `the log ends at ${lastIndex}`);
  } catch (error) {
    report("I7", `the log does not open: ${String(error)}`);
  }
  return violations;
}
