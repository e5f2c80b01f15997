import { ProglogError } from "../../../src/base/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { recordsIn } from "../../harness/index.ts";
import { ReplicaLab } from "./replica-lab.ts";

/**
 * An append was proposed in one term of its leader, which loses its leadership and regains it. The
 * result of the append must agree with the log, and the log must contain the record at most once.
 */
export async function ledAgain(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  await lab.append(3);
  lab.cluster.isolate(old);
  const told: { offset?: number; isRefused?: boolean } = {};
  const value = new TextEncoder().encode("of the first term");
  old.replica?.appends.append({ value }).then(
    ({ baseOffset }) => (told.offset = baseOffset),
    (error: unknown) => (told.isRefused = ProglogError.from(error).notAppended),
  );
  await lab.until("another replica leads", () => lab.cluster.leader() !== old);
  await lab.append(1);
  lab.cluster.network.healAll();
  await lab.untilAgreed();
  const { replica } = await lab.leader();
  replica?.consensus.transferLeadership(old.replicaId);
  await lab.until("the old leader leads again", () => old.replica?.isLeading === true);
  await lab.append(2);
  await lab.until("the append has a result", () => Object.keys(told).length > 0, 60_000);
  const batches =
    (await lab.answer(old.replica?.reader().read(0, 1 << 20) ?? Promise.resolve([]))) ?? [];
  const copies = recordsIn(batches, 0).filter((record) => record.value === "of the first term");
  lab.expect("X2", copies.length <= 1, `the log has ${copies.length} copies of the record`);
  if (told.isRefused === true) {
    lab.expect("X2", copies.length === 0, "the append was refused, but the record is in the log");
  }
  const isTrue = told.offset === undefined || copies[0]?.offset === told.offset;
  lab.expect(
    "X2",
    isTrue,
    `the append was acknowledged at offset ${told.offset ?? "?"}, where the record is not`,
  );
  return lab.violations;
}
