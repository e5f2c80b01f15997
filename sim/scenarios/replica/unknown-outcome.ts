import { ProglogError } from "../../../src/base/index.ts";
import type { PeerMessage } from "../../../src/cluster/replica/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/** The followers get an append, and their leader is deposed before it hears of that. The next one commits it. */
export async function unknownOutcome(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  await lab.append(1);
  await lab.untilAgreed();
  const leader = await lab.leader();
  lab.cluster.isLost = ({ to }) => to === leader.replicaId;
  const append = lab.replica(leader).appends.append({ value: Buffer.from("value") });
  const error = await lab.answer(append.catch((caught: unknown) => caught));
  const successor = await lab.successorOf(leader);
  const isInLog = successor.served?.highWatermark === 2;
  lab.expect(
    "X2",
    isInLog && error instanceof ProglogError,
    "the append does not fail, or is not in the log",
  );
  const isRefused = error instanceof ProglogError && error.notAppended;
  lab.expect("R3", !isRefused, "an append is reported as not appended, but is in the log");
  return lab.violations;
}

/** A deposed leader learns that the first of its two appends is committed, and only later that the second is. */
export async function outcomeInSteps(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  await lab.append(1);
  await lab.untilAgreed();
  const old = await lab.leader();
  const replica = lab.replica(old);
  const commit = replica.status.lastIndex + 1;
  let heartbeat: PeerMessage | undefined;
  lab.cluster.isLost = ({ to }, envelope) => {
    if (to !== old.replicaId) return false;
    if (envelope.kind === "raft" && envelope.message.kind === "heartbeat") {
      heartbeat = { ...envelope, message: { ...envelope.message, commit } };
    }
    return true;
  };
  const append = (value: string): Promise<unknown> =>
    replica.appends.append({ value: Buffer.from(value) }).catch((caught: unknown) => caught);
  void append("first");
  await lab.run(20);
  const second = append("second");
  await lab.successorOf(old);
  await lab.until("the successor sends a heartbeat", () => heartbeat !== undefined);
  if (heartbeat !== undefined) lab.cluster.hand(heartbeat);
  await lab.until("the first append is committed", () => replica.status.commitIndex === commit);
  lab.expect("X2", old.served?.highWatermark === 2, "readers see the uncommitted second append");
  lab.cluster.isLost = undefined;
  const outcome = await lab.answer(second);
  await lab.untilAgreed();
  lab.expect("X2", old.served?.highWatermark === 3, "the second append is not in the log");
  const isRefused = outcome instanceof ProglogError && outcome.notAppended;
  lab.expect("R3", !isRefused, "an append is reported as not appended, but is in the log");
  return lab.violations;
}
