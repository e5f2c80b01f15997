import { DEFAULT_TARGET } from "../../../src/base/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A deletion within a segment, then an older one, and then a retention that reaches only the end of
 * the segment before. None of them, and no restart, may restore deleted records.
 */
export async function deletions(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  await lab.leader();
  await lab.append(60);
  const before = 53;
  for (const offset of [before, 30]) await lab.deleteBefore(offset);
  await restartAll(lab);
  settle(lab, before);
  const { replica } = await lab.leader();
  const keepMuch = { retentionBytes: 6_000, retentionMs: 0 };
  await lab.answer(replica?.retention.set(keepMuch) ?? Promise.resolve());
  await lab.run(70_000);
  await restartAll(lab);
  settle(lab, before);
  return lab.violations;
}

/**
 * An isolated leader has an uncommitted deletion in its log, and restarts. All records must stay
 * readable until the deletion is committed.
 */
export async function uncommittedDeletion(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.append(20);
  lab.cluster.isolate(old);
  lab.cluster.logStart.ordered(15);
  old.replica?.retention.removeBefore(DEFAULT_TARGET, 15).catch(() => undefined);
  await lab.run(200);
  lab.cluster.crash(old, "kill");
  lab.cluster.restart(old);
  await lab.until("the old leader runs again", () => old.replica !== undefined);
  const start = old.replica?.partitions.default.lowestOffset ?? 0;
  if (start > 0) {
    const message = `the log begins at ${start} because of a deletion that is not committed`;
    lab.violations.push({ rule: "D3", message });
  }
  return lab.violations;
}

async function restartAll(lab: ReplicaLab): Promise<void> {
  for (const machine of lab.cluster.machines) lab.cluster.crash(machine, "kill");
  for (const machine of lab.cluster.machines) lab.cluster.restart(machine);
  await lab.append(1);
  await lab.run(1_000);
}

function settle(lab: ReplicaLab, before: number): void {
  for (const machine of lab.cluster.machines) {
    const { lowestOffset } = lab.replica(machine).partitions.default;
    if (lowestOffset >= before) continue;
    const message = `the log of ${machine.name} begins at ${lowestOffset}, but everything below ${before} was deleted`;
    lab.violations.push({ rule: "I12", message });
  }
}

/**
 * A follower keeps the segments below the log start for the archive, and is killed. Its next start does not know that its
 * last entry is committed, and no further entry moves the log start.
 */
export async function interruptedDeletion(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const machine = await lab.follower();
  const firstIndex = (): number | undefined => machine.log?.entries.firstIndex;
  machine.log?.entries.committed.hold(1);
  await lab.append(60);
  await lab.deleteBefore(50);
  await lab.append(3);
  await lab.untilAgreed();
  lab.cluster.crash(machine, "kill");
  lab.cluster.restart(machine);
  await lab.untilAgreed();
  lab.expect("V2", firstIndex() === 1, "the follower has no segment left to delete");
  await lab.run(30_000, () => firstIndex() !== 1);
  lab.expect("X4", firstIndex() !== 1, "the follower keeps the segments below the log start");
  return lab.violations;
}
