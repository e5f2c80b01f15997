import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * A follower's disk is full, and the entries that did not fit are being removed slowly when the
 * next entry is refused. The restarted core must not rely on them: while the third replica is
 * unreachable, its acknowledgement alone would commit them.
 */
export async function takenBack(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  await lab.append(3);
  await lab.untilAgreed();
  const [follower, other] = lab.cluster.members().filter((each) => each !== leader);
  if (follower === undefined || other === undefined) return lab.violations;
  lab.cluster.isolate(other);
  follower.disk.inject({ kind: "write", path: ".log" }, { error: "ENOSPC", keep: 48 });
  const hold = follower.disk.hold({ kind: "truncate" });
  const { lastIndex } = lab.replica(follower).status;
  const append = (value: string): void => {
    const bytes = new TextEncoder().encode(value);
    leader.replica?.appends.append({ value: bytes }).catch(() => undefined);
  };
  append("does not fit");
  await lab.until("the follower begins the write", () => {
    return (follower.replica?.status.lastIndex ?? 0) > lastIndex;
  });
  await lab.run(20);
  append("is refused");
  await lab.run(1_000);
  hold.release();
  lab.cluster.network.healAll();
  await lab.append(1);
  await lab.untilAgreed();
  return lab.violations;
}
