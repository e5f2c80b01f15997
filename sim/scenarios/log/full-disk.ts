import type { Violation } from "../../checkers/index.ts";
import { filledLog, noopOf, open } from "./engine.ts";

/**
 * The disk is full in the middle of a write. What did not fit is removed again and reported as not
 * appended; after a power failure it must not return. With free space, appends must succeed again.
 */
export async function fullDisk(): Promise<readonly Violation[]> {
  const violations: Violation[] = [];
  const report = (rule: string, message: string): void => {
    violations.push({ rule, message });
  };
  const { disk: before } = await filledLog();
  // A part of the write is in the file, as at a page boundary within it.
  for (const keep of [0, 48, 64, 200]) {
    const disk = before.clone();
    const log = await open(disk);
    const { lastIndex } = log;
    disk.inject({ kind: "write", path: ".log" }, { error: "ENOSPC", keep });
    for (let i = 1; i <= 3; i++) log.append(noopOf(lastIndex + i, 2));
    disk.onCall = ({ kind }) => {
      // The written part reaches the disk before it is removed.
      if (kind === "truncate") disk.medium.writeBack();
    };
    const refusal = await log.sync().then(
      () => undefined,
      (error: unknown) => error,
    );
    if (refusal === undefined) report("I7", "a write that did not fit was acknowledged");
    if (log.lastIndex !== lastIndex) report("I10", `the log ends at ${log.lastIndex}`);
    disk.onCall = undefined;
    const reopened = await open(disk.clone().crash({ keep: "none" }));
    const back = reopened.lastIndex - lastIndex;
    if (back !== 0) report("I12", `${back} entries returned that were reported as not appended`);
    if (reopened.repairs.damage.length > 0) report("I10", "the log reports damage");
    log.append(noopOf(lastIndex + 1, 3));
    await log.sync();
    const after = await open(disk.crash({ keep: "none" }));
    const term = await after.entries.termAt(lastIndex + 1);
    if (after.lastIndex !== lastIndex + 1 || term !== 3) {
      report("I7", "an entry that was appended later is missing");
    }
  }
  return violations;
}
