import { ProglogError } from "../../../src/base/index.ts";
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
