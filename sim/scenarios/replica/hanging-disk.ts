import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * The leader's disk hangs in a sync while its network works. It must give up leadership within two
 * election timeouts; the others then append without it, and it follows when its disk continues.
 */
export async function hangingDisk(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.append(3);
  const hold = old.disk.hold({ kind: "sync" });
  const value = new TextEncoder().encode("appended during the hanging sync");
  old.replica?.appends.append({ value }).catch(() => undefined);
  await lab.successorOf(old);
  const offsets = await lab.append(3);
  lab.expect("X2", offsets.length === 3, "the appends did not succeed while a disk hung");
  hold.release();
  await lab.append(1);
  await lab.untilAgreed();
  return lab.violations;
}
