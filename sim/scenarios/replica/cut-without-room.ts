import type { Violation } from "../../checkers/index.ts";
import type { ReplicaMachine } from "../../replica/machine.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A leader was isolated, and a new leader's entries replace its own; the front of its log is
 * deleted already. The writes that a truncation needs do not fit on its disk.
 */
export async function cutWithoutRoom(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.append(60);
  await lab.deleteBefore(50);
  await lab.untilAgreed();
  lab.cluster.isolate(old);
  for (let i = 0; i < 3; i++) {
    old.replica?.appends.append({ value: new Uint8Array(8) }).catch(() => undefined);
  }
  await lab.successorOf(old);
  await goesOnWithoutRoom(lab, old, () => lab.cluster.network.healAll());
  return lab.violations;
}

/** The same full disk at a follower that was down and must continue from a marker. */
export async function markerWithoutRoom(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const away = await lab.follower();
  await lab.append(5);
  lab.cluster.crash(away, "kill");
  await lab.append(120);
  await lab.deleteBefore(100);
  await lab.run(3_000);
  lab.cluster.restart(away);
  await goesOnWithoutRoom(lab, away, () => undefined);
  return lab.violations;
}

/** The replica keeps running while its disk is full, and catches up when space is free again. */
async function goesOnWithoutRoom(
  lab: ReplicaLab,
  machine: ReplicaMachine,
  begin: () => void,
): Promise<void> {
  const match = { kind: "write", path: ".side.tmp", always: true } as const;
  const full = machine.disk.inject(match, { error: "ENOSPC" });
  const { life } = machine.process;
  begin();
  await lab.until("the replica writes to the full disk", () => full.hits > 0);
  await lab.run(1_000);
  if (machine.process.life !== life || machine.log?.failure !== undefined) {
    lab.violations.push({
      rule: "X1",
      message: "the replica stopped because a truncation did not fit on its disk",
    });
  }
  full.remove();
  await lab.append(1);
  await lab.untilAgreed();
}
