import type { AppendResponse, ProducerStamp } from "../../../src/base/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { recordsIn } from "../../harness/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

const LENGTH_MAX = 1 << 20;

/**
 * Two clients append with the same stamp, at one leader and at its successor. An acknowledged
 * record must be in the log once, and only the subject that created the producer may use it.
 */
export async function sharedProducer(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const created = lab.replica(await lab.leader()).appends.createProducer("", undefined, {
    subject: "alice",
    deadlineMs: undefined,
  });
  const producer = await lab.answer(created);
  if (producer === undefined) return lab.violations;

  const append = async (
    value: string,
    stamp: ProducerStamp,
    subject = "alice",
  ): Promise<AppendResponse | undefined> => {
    const { replica } = await lab.leader();
    const bytes = new TextEncoder().encode(value);
    const origin = { subject, deadlineMs: undefined };
    const answer = replica?.appends.append({ value: bytes }, { stamp, origin });
    return answer && lab.answer(answer);
  };
  const first = { ...producer, sequence: 0 };
  const next = { ...producer, sequence: 1 };
  const acknowledged: string[] = [];
  for (const attempt of ["first", "second", "first"]) {
    if ((await append(attempt, first)) !== undefined) acknowledged.push(attempt);
  }
  const old = await lab.leader();
  const heir = await lab.follower();
  old.replica?.consensus.transferLeadership(heir.replicaId);
  await lab.until("another replica leads", () => heir.replica?.isLeading === true);
  for (const attempt of ["third", "first"]) {
    if ((await append(attempt, first)) !== undefined) acknowledged.push(attempt);
  }
  const stolen = await append("stranger", next, "bob");
  lab.expect("D1", stolen === undefined, "another subject has used the producer");

  const batches = (await lab.answer(lab.replica(heir).reader().read(0, LENGTH_MAX))) ?? [];
  const values = recordsIn(batches, 0).map(({ value }) => value);
  lab.expect("D1", values.join() === "first", `the log contains ${values.join() || "nothing"}`);
  const lost = acknowledged.filter((value) => !values.includes(value));
  lab.expect("D1", lost.length === 0, `acknowledged, but not in the log: ${lost.join()}`);
  lab.expect("D1", acknowledged.length === 3, "a repeated append was refused");
  return lab.violations;
}
