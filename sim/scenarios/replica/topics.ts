import { encodeBatch, type AppendOptions } from "../../../src/base/index.ts";
import { recordsAt } from "../../../src/cluster/replica/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { recordsIn } from "../../harness/index.ts";
import type { ReplicaMachine } from "../../replica/machine.ts";
import { ReplicaLab } from "./replica-lab.ts";

const LENGTH_MAX = 1 << 20;

/** Appends values one after the other at the current leader; returns their offsets. */
async function put(
  lab: ReplicaLab,
  topic: string,
  values: readonly string[],
  options: AppendOptions = {},
): Promise<(number | undefined)[]> {
  const offsets: (number | undefined)[] = [];
  for (const value of values) {
    const replica = lab.replica(await lab.leader());
    const record = { value: new TextEncoder().encode(value) };
    const to = { topic, partition: 0 };
    offsets.push(
      (await lab.answer(replica.appends.append(record, { to, ...options })))?.baseOffset,
    );
  }
  return offsets;
}

/** Reports a violation unless a machine serves exactly these records; undefined: no such topic. */
async function expectRecords(
  lab: ReplicaLab,
  machine: ReplicaMachine,
  topic: string,
  expected: readonly string[] | undefined,
): Promise<void> {
  const replica = lab.replica(machine);
  const records = recordsAt(replica, { topic, partition: 0 });
  const from = records?.lowestOffset ?? 0;
  const batches = records && (await lab.answer(replica.reader(records).read(from, LENGTH_MAX)));
  const values = batches && recordsIn(batches, from).map(({ value }) => value);
  const message = `the topic "${topic}" of ${machine.name} has the records ${values?.join() ?? "of none"}, not ${expected?.join() ?? "of none"}`;
  lab.expect("T3", values?.join() === expected?.join(), message);
}

/**
 * An isolated leader creates a topic, deletes another one and appends to a third. Readers must not
 * see that, not even after a restart. The new leader's entries then replace it.
 */
export async function uncommittedTopics(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  const { replica } = old;
  if (replica === undefined) throw new Error("the leader is not running");
  for (const name of ["kept", "used"]) {
    await lab.answer(replica.appends.changeTopic({ kind: "create", name }));
  }
  await put(lab, "kept", ["a", "b"]);
  await put(lab, "used", ["c"]);
  await lab.untilAgreed();
  lab.cluster.isolate(old);
  const lost = [
    replica.appends.append({ value: new Uint8Array(300) }, { to: { topic: "used", partition: 0 } }),
    replica.appends.changeTopic({ kind: "create", name: "lost" }),
    replica.appends.changeTopic({ kind: "delete", name: "kept" }),
  ];
  for (const each of lost) each.catch(() => undefined);
  await lab.run(100);
  const expectCommitted = async (): Promise<void> => {
    await expectRecords(lab, old, "kept", ["a", "b"]);
    await expectRecords(lab, old, "used", ["c"]);
    await expectRecords(lab, old, "lost", undefined);
  };
  await expectCommitted();
  lab.cluster.crash(old, "kill");
  lab.cluster.restart(old);
  await lab.until("the old leader runs again", () => old.replica !== undefined);
  await expectCommitted();
  await lab.successorOf(old);
  await put(lab, "used", ["d", "e"]);
  await put(lab, "kept", ["f"]);
  lab.cluster.network.healAll();
  await lab.untilAgreed();
  await expectRecords(lab, old, "kept", ["a", "b", "f"]);
  await expectRecords(lab, old, "used", ["c", "d", "e"]);
  await expectRecords(lab, old, "lost", undefined);
  return lab.violations;
}

/**
 * A leader has uncommitted records of topics in the segment that its successor's entries continue.
 * Its index must show where the new records are.
 */
export async function truncatedParts(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  const { replica } = old;
  if (replica === undefined) throw new Error("the leader is not running");
  for (const name of ["one", "two"]) {
    await lab.answer(replica.appends.changeTopic({ kind: "create", name }));
  }
  await lab.untilAgreed();
  lab.cluster.isolate(old);
  for (const topic of ["two", "one"]) {
    const value = new TextEncoder().encode("lost");
    replica.appends.append({ value }, { to: { topic, partition: 0 } }).catch(() => undefined);
    await lab.run(20);
  }
  await lab.successorOf(old);
  const values = Array.from({ length: 12 }, (_, i) => `${i}`.padEnd(200, "."));
  await put(lab, "one", values);
  await put(lab, "two", values);
  lab.cluster.network.healAll();
  await lab.untilAgreed();
  await expectRecords(lab, old, "one", values);
  await expectRecords(lab, old, "two", values);
  return lab.violations;
}

/**
 * A follower was down while topics were created, filled and trimmed, and gets a marker in place of
 * the deleted entries. It must know the topics and the producers, and can lead.
 */
export async function markerWithTopics(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const leader = await lab.leader();
  const away = await lab.follower();
  lab.cluster.crash(away, "kill");
  const { replica } = leader;
  if (replica === undefined) throw new Error("the leader is not running");
  const producer = await lab.answer(replica.appends.createProducer("p"));
  if (producer === undefined) return lab.violations;
  await lab.answer(replica.appends.changeTopic({ kind: "create", name: "orders" }));
  const values = Array.from({ length: 40 }, (_, i) => `${i}`.padEnd(200, "."));
  for (const [sequence, value] of values.entries()) {
    await put(lab, "orders", [value], { stamp: { ...producer, sequence } });
  }
  await lab.append(40);
  await lab.answer(replica.retention.removeBefore({ topic: "orders", partition: 0 }, 35));
  // Segments are deleted after retention has found out that topics no longer need them.
  await lab.run(25_000);
  await lab.deleteBefore(35);
  await lab.until(
    "the first entries are deleted",
    () => (leader.log?.entries.firstIndex ?? 0) > 20,
    60_000,
  );
  let markers = 0;
  lab.cluster.isLost = ({ to, kind }) => {
    if (to === away.replicaId && kind === "installSnapshot") markers += 1;
    return false;
  };
  lab.cluster.restart(away);
  await lab.until("the follower has the same log", () => markers > 0 && lab.cluster.hasConverged());
  await expectRecords(lab, away, "orders", values.slice(35));
  replica.consensus.transferLeadership(away.replicaId);
  await lab.until("the follower leads", () => away.replica?.isLeading === true);
  const next = { stamp: { ...producer, sequence: 40 } };
  const offsets = await put(lab, "orders", ["next", "next"], next);
  lab.expect("T1", offsets.join() === "40,40", `the next record has the offsets ${offsets.join()}`);
  await lab.untilAgreed();
  return lab.violations;
}

/** All records of `default` are deleted. The segments that a topic needs must stay. */
export async function topicKeepsSegments(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const { replica } = await lab.leader();
  if (replica === undefined) throw new Error("the leader is not running");
  await lab.answer(replica.appends.changeTopic({ kind: "create", name: "orders" }));
  await put(lab, "orders", ["a", "b"]);
  await lab.append(60);
  await lab.deleteBefore(60);
  await lab.run(25_000);
  for (const machine of lab.cluster.machines) {
    await expectRecords(lab, machine, "orders", ["a", "b"]);
  }
  return lab.violations;
}

/** An append to two topics and one to a single topic are decided together, in this order. */
export async function appendsTogether(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const { replica } = await lab.leader();
  if (replica === undefined) throw new Error("the leader is not running");
  const value = new TextEncoder().encode("a");
  const batches = ["orders", "stock"].map((topic) => {
    const to = { topic, partition: 0, create: true };
    return { to, batch: encodeBatch([{ value }], { nowMs: 1 }) };
  });
  const both = replica.appends.appendAll(batches);
  const next = replica.appends.append({ value }, { to: { topic: "orders", partition: 0 } });
  const answers = await lab.answer(Promise.all([both, next]));
  const offsets = answers?.flat().map(({ baseOffset }) => baseOffset);
  lab.expect("T1", offsets?.join() === "0,0,1", `the offsets are ${offsets?.join()}`);
  await lab.untilAgreed();
  return lab.violations;
}

/** A topic gets its first record from another leader than the one that created it. */
export async function firstRecordAfterFailover(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  const { replica } = old;
  if (replica === undefined) throw new Error("the leader is not running");
  const producer = await lab.answer(replica.appends.createProducer("p"));
  await lab.answer(replica.appends.changeTopic({ kind: "create", name: "orders" }));
  lab.cluster.crash(old, "power");
  const heir = await lab.successorOf(old);
  const to = { topic: "orders", partition: 0, create: true };
  const stamp = producer && { ...producer, sequence: 0 };
  const offsets = await put(lab, "orders", ["a", "a", "a"], { to, stamp });
  lab.expect(
    "T1",
    offsets.join() === "0,0,0",
    `the first record has the offsets ${offsets.join()}`,
  );
  lab.cluster.restart(old);
  await lab.untilAgreed();
  for (const machine of [old, heir]) await expectRecords(lab, machine, "orders", ["a"]);
  return lab.violations;
}
