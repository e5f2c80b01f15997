import { encodeBatch, seededRandom, stampBatch } from "../../../src/base/index.ts";
import { recordsAt } from "../../../src/cluster/replica/index.ts";
import {
  encodeParts,
  encodeRemovals,
  encodeTopicChange,
  ENTRY_TYPE,
  type Entry,
  type EntryType,
  type Log,
  type Partition,
} from "../../../src/storage/log/index.ts";
import type { Violation } from "../../checkers/index.ts";
import { FaultDisk } from "../../disk/index.ts";
import { recordsIn } from "../../harness/index.ts";
import type { ReplicaMachine } from "../../replica/machine.ts";
import { DIRECTORY, noopOf, open } from "../log/engine.ts";
import { ReplicaLab } from "./replica-lab.ts";

/** Longer than the pause between two searches for segments to rewrite. */
const RECLAIM_MS = 60_000;
const LENGTH_MAX = 1 << 20;

const valueOf = (text: string): Uint8Array => new TextEncoder().encode(text);

async function valuesAt(lab: ReplicaLab, machine: ReplicaMachine, topic: string): Promise<string> {
  const replica = lab.replica(machine);
  const records = recordsAt(replica, { topic, partition: 0 });
  if (records === undefined) return "none";
  const from = records.lowestOffset;
  const batches = await lab.answer(replica.reader(records).read(from, LENGTH_MAX));
  return recordsIn(batches ?? [], from)
    .map(({ value }) => value)
    .join();
}

/**
 * A producer's records are removed, and the servers free the space. A new server gets the
 * entries without the records. It must still know the offsets and the sequences, and can lead.
 *
 * With `isMerged`, the records fill many small segments. Otherwise they are in the last sealed one, which is rewritten.
 */
export async function newcomerAfterRemoval(isMerged: boolean): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3, isMerged ? {} : { segmentBytesMax: 24_576 });
  const leader = await lab.leader();
  const away = await lab.follower();
  const replica = lab.replica(leader);
  const producer = await lab.answer(replica.appends.createProducer("p"));
  if (producer === undefined) return lab.violations;
  const append = async (topic: string, sequence: number, value: string): Promise<number> => {
    const to = { topic, partition: 0, create: true };
    const options = { stamp: { ...producer, sequence }, to };
    const present = lab.replica(await lab.leader());
    return (
      (await lab.answer(present.appends.append({ value: valueOf(value) }, options)))?.baseOffset ??
      -1
    );
  };
  await append("kept", 0, "the first");
  for (let i = 0; i < 60; i++) await append("gone", i, `${i}`.padEnd(200, "."));
  await append("kept", 1, "the last");
  await lab.append(20);
  await lab.answer(replica.retention.removeBefore({ topic: "gone", partition: 0 }, 60));
  await lab.run(RECLAIM_MS);
  const saved = leader.log?.retention.reclaimStatus.reclaimedBytes ?? 0;
  lab.expect("T7", saved > 5_000, `rewriting has given back ${saved} bytes`);
  // Later, no server has the entries in memory.
  for (const machine of lab.cluster.machines) {
    lab.cluster.crash(machine, "kill");
    lab.cluster.restart(machine);
    await lab.untilAgreed();
  }
  lab.cluster.replace(away);
  await lab.untilAgreed();
  lab.expect(
    "T4",
    away.stateDigest === (await lab.leader()).stateDigest,
    "the new server has other topics or producers than the leader",
  );
  const kept = await valuesAt(lab, away, "kept");
  lab.expect("T3", kept === "the first,the last", `the new server has the records ${kept}`);
  if (lab.violations.length > 0) return lab.violations;
  lab.replica(await lab.leader()).consensus.transferLeadership(away.replicaId);
  await lab.until("the new server leads", () => away.replica?.isLeading === true);
  const offsets = [await append("gone", 59, `59`.padEnd(200, ".")), await append("gone", 60, "x")];
  lab.expect(
    "T1",
    offsets.join() === "59,60",
    `the next records have the offsets ${offsets.join()}`,
  );
  await lab.untilAgreed();
  return lab.violations;
}

/**
 * An isolated leader decides to remove records, and has much time. The removal is never committed, so
 * no replica may remove the records from its disk.
 */
export async function uncommittedRemoval(): Promise<readonly Violation[]> {
  const lab = new ReplicaLab(3);
  const old = await lab.leader();
  const replica = lab.replica(old);
  const to = { topic: "orders", partition: 0, create: true };
  const values = Array.from({ length: 40 }, (_, i) => `${i}`.padEnd(200, "."));
  for (const value of values) {
    await lab.answer(replica.appends.append({ value: valueOf(value) }, { to }));
  }
  await lab.append(20);
  await lab.untilAgreed();
  lab.cluster.isolate(old);
  replica.retention.removeBefore(to, 40).catch(() => undefined);
  await lab.run(RECLAIM_MS);
  // In the background, segments are looked at again only after a committed removal.
  await lab.answer((old.log as Log).retention.reclaim.run());
  await lab.successorOf(old);
  lab.cluster.network.healAll();
  await lab.untilAgreed();
  for (const machine of lab.cluster.machines) {
    const found = await valuesAt(lab, machine, "orders");
    lab.expect("T3", found === values.join(), `${machine.name} has the records ${found}`);
  }
  return lab.violations;
}

function put(log: Log, type: EntryType, payload: Uint8Array): void {
  log.append({ ...noopOf(log.lastIndex + 1, 1), type, payload });
}

/** The offset of an erased record in the topic that is kept. */
const ERASED = 1;

interface Losses {
  /** All records of a topic are removed. */
  readonly isTrimmed: boolean;
  /** One record of the other topic is erased. */
  readonly isErased: boolean;
}

const BOTH: Losses = { isTrimmed: true, isErased: true };

async function trimmedLog(disk: FaultDisk, { isTrimmed, isErased }: Losses): Promise<Log> {
  const log = await open(disk);
  put(log, ENTRY_TYPE.featureLevel, new Uint8Array([1, 0, 0, 0]));
  const [kept, gone] = ["kept", "gone"].map((name): Partition => {
    const change = { kind: "create", name, partitions: 1, settings: {} } as const;
    put(log, ENTRY_TYPE.topic, encodeTopicChange(change));
    return log.topics.named(name)?.partitions[0] as Partition;
  }) as [Partition, Partition];
  for (let i = 0; i < 30; i++) {
    const partition = i % 5 === 0 ? kept : gone;
    const batch = encodeBatch([{ value: valueOf(`secret ${i}`.padEnd(90, ".")) }], { nowMs: 1 });
    stampBatch(batch, partition.nextOffset, 1);
    const { topicId } = partition;
    put(log, ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition: 0, batch }]));
    await log.sync();
  }
  const { topicId, nextOffset: offset, appendedBytes: removedBytes } = gone;
  const removal = { topicId, partition: 0, offset, removedBytes };
  const erasure = { topicId: kept.topicId, partition: 0, from: ERASED, to: ERASED + 1 };
  put(
    log,
    ENTRY_TYPE.removal,
    encodeRemovals(isTrimmed ? [removal] : [], isErased ? [erasure] : []),
  );
  await log.sync();
  log.setCommitIndex(log.lastIndex);
  return log;
}

/**
 * Returns what is wrong with a log: the kept records must be there, the erased one without content, and
 * everything readable.
 */
async function problemOf(log: Log, { isErased }: Losses): Promise<string | undefined> {
  const damaged = await log.repairs.verify();
  if (damaged.size > 0) return `${[...damaged.keys()].join()} is damaged`;
  const partition = log.committedTopics.table.named("kept")?.partitions[0];
  if (partition === undefined) return "the topic is missing";
  const records = log.records.partition(partition);
  let next = 0;
  while (next < 6) {
    const options = { maxBytes: 1_000, limitOffset: 6 };
    const batches = await records.readBatches(next, options);
    if (batches.length === 0) return `there is no record at ${next}`;
    for (const { offset, value } of recordsIn(batches, next)) {
      const isThere = value.startsWith("secret");
      if (isThere === (isErased && offset === ERASED)) {
        return `the record at ${offset} is "${value}"`;
      }
    }
    next += batches.length;
  }
  return undefined;
}

/**
 * The power fails at each disk call while segments are rewritten. Nothing that is kept may be lost, and
 * nothing erased may come back.
 */
export async function powerWhileRewriting(): Promise<readonly Violation[]> {
  const before = new FaultDisk({ random: seededRandom(1) });
  await (await trimmedLog(before, BOTH)).close();
  for (let calls = 0; ; calls++) {
    const disk = before.clone();
    const log = await open(disk);
    disk.stopAfter(disk.callCount + calls);
    const done = log.retention.reclaim.run().then(() => true);
    const isDone = await Promise.race([done, disk.stopped.then(() => false)]);
    const again = await open(disk.crash({ keep: "none" }));
    const problem = await problemOf(again, BOTH).catch(String);
    const message = `after ${calls} disk calls of a rewrite: ${problem}`;
    if (problem !== undefined) return [{ rule: "I7", message }];
    if (isDone) return [];
  }
}

/**
 * The log restarts before an erased record has left the disk. Recovery does not replay the erasure's
 * segment, so only the stored state can hide the record.
 */
export async function erasedBeforeRestart(): Promise<readonly Violation[]> {
  const losses = { isTrimmed: false, isErased: true };
  const disk = new FaultDisk({ random: seededRandom(1) });
  const log = await trimmedLog(disk, losses);
  const { segmentCount } = log.entries;
  while (log.entries.segmentCount === segmentCount) {
    put(log, ENTRY_TYPE.noop, new Uint8Array(0));
    await log.sync();
  }
  log.setCommitIndex(log.lastIndex);
  await log.close();
  const problem = await problemOf(await open(disk), losses);
  return problem === undefined ? [] : [{ rule: "T8", message: `after a restart, ${problem}` }];
}

/**
 * A rewritten segment is damaged, and repaired with the entries of a replica that still has the
 * removed and erased records. They must leave the disk again.
 */
export async function removedAndRepaired(): Promise<readonly Violation[]> {
  const trimmed = await repaired({ isTrimmed: true, isErased: false });
  return [...trimmed, ...(await repaired({ isTrimmed: false, isErased: true }))];
}

async function repaired(losses: Losses): Promise<readonly Violation[]> {
  const disk = new FaultDisk({ random: seededRandom(1) });
  const log = await trimmedLog(disk, losses);
  const entries: Entry[] = [];
  while (entries.length < log.lastIndex) {
    entries.push(...(await log.entries.read(entries.length + 1, { maxBytes: LENGTH_MAX })));
  }
  const first = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
  const content = (): string => Buffer.from(disk.medium.bytes(first)).toString("latin1");
  const secrets = (): number => content().split("secret").length - 1;
  await log.retention.reclaim.run();
  // Behind the record before the erased one.
  const erasedAt = content().indexOf("secret 4.") + 100;
  const expected = secrets();
  const file = await disk.open(first, "write");
  await file.write(
    new Uint8Array(100).fill(7),
    losses.isTrimmed ? (await file.size()) / 2 : erasedAt,
  );
  await file.close();
  await log.repairs.verify();
  await log.repairs.run((from, to) => Promise.resolve(entries.slice(from - 1, to)), 0);
  if (secrets() <= expected) return [{ rule: "T7", message: "the repair brought nothing back" }];
  await log.retention.reclaim.run();
  const problem = await problemOf(log, losses);
  if (problem !== undefined) return [{ rule: "T7", message: problem }];
  const left = secrets();
  const message = `${left} records are in the segment, and ${expected} before its repair`;
  return left === expected ? [] : [{ rule: "T7", message }];
}
