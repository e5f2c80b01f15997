/** Failures of merges, pieces and forgotten ranges that need a fixed order of events. */
import { chance, DEFAULT_TARGET, type TopicPartition } from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import type { Violation } from "../checkers/index.ts";
import { shortened } from "../compaction/ambush.ts";
import { CALM } from "../compaction/scripts.ts";
import type { Server } from "../compaction/server.ts";
import { worldsError } from "../compaction/stage.ts";
import { FORMER, type Transaction } from "../compaction/writers.ts";
import type { DiskCall } from "../disk/faults.ts";
import type { FaultDisk } from "../disk/index.ts";
import { committedMerge, segmentNames } from "../replica/disk-log.ts";
import { DIRECTORY } from "../replica/machine.ts";
import type { Tier } from "../tiering/tier.ts";
import { World } from "../world/index.ts";
import { checkGrowth } from "./growth.ts";
import { restore } from "./restores.ts";
import { BUSY, type Storage, YearsSite } from "./site.ts";
import { SPARSE_FILE } from "./traffic.ts";

/** A batch of this size has a segment of its own. */
const SEGMENT_BYTES = 2_100;
const PIN_BYTES = 1_350;
const READ_MS = 5_000;
/** The leader lists and reads back new packs, and the followers read `head`. */
const PACKED_MS = 4_000;
const REMOVAL_ENTRY = 8;
/** Far more than a merge or an installation makes. */
const CALLS_MAX = 1_000;
const CALL_MS_MAX = 10;
/** Enough random damage to hit every segment of a script. */
const DAMAGE_ROUNDS = 40;

type Script = () => Promise<readonly Violation[]>;

/** Three servers. The only faults are those of the script. */
class Lab extends YearsSite {
  constructor(storage: Storage = "disks", readMs = 0) {
    const swarm = { ...CALM.swarm, readMs };
    super(new World(1), 3, { ...CALM, swarm, crowdedRanges: 1 }, storage);
  }

  perform(play: () => Promise<void>): Promise<readonly Violation[]> {
    return this.watch(async () => {
      await this.begin();
      if (this.isSound) await play();
    });
  }

  /** Segments of records that will expire. */
  async fill(segments: number): Promise<void> {
    for (let i = 0; i < segments; i++) await this.append(BUSY, 1, SEGMENT_BYTES);
  }

  /** Begins a segment with a record that stays, so that no merge takes it. It has room for small entries. */
  pin(): Promise<void> {
    return this.append(FORMER, 1, PIN_BYTES);
  }

  /** A follower gets the entries of these steps, but neither it nor the leader learns what the other one has. */
  async withoutCommits({ machine }: Server, steps: () => Promise<void>): Promise<void> {
    const { cluster, world } = this.stage;
    const commit = machine.status?.commitIndex ?? 0;
    cluster.isLost = ({ from, to }, envelope) => {
      if (
        to === machine.replicaId &&
        envelope.kind === "raft" &&
        envelope.message.kind === "appendEntries"
      ) {
        const message = { ...envelope.message, commit };
        world.after(1, () => cluster.hand({ ...envelope, message }));
      }
      return to === machine.replicaId || from === machine.replicaId;
    };
    await steps();
    await this.play.run(5 * CALL_MS_MAX);
    cluster.isLost = undefined;
  }

  async expireAll(): Promise<void> {
    await this.repeat("the busy topic expires", () => this.expire());
  }

  /** Resolves with a function that aborts the transaction. */
  async open(to: TopicPartition): Promise<() => Promise<unknown>> {
    const { play, writers } = this;
    const transaction = (await play.answer(writers.init("writer", 60_000))) as Transaction;
    await play.answer(writers.append(to, [writers.value(0)], transaction));
    return () => play.answer(writers.end(transaction, false));
  }

  /** Segments for one merge, with permanent, aborted and expired records. */
  async writeMixed(): Promise<void> {
    const abort = await this.open(FORMER);
    await this.append(DEFAULT_TARGET);
    await this.append(FORMER);
    await this.fill(1);
    await abort();
    await this.fill(2);
    await this.expireAll();
  }

  async readAt(server: Server, targets: readonly TopicPartition[]): Promise<void> {
    for (const target of targets) {
      await this.repeat(`${server.machine.name} is read`, () =>
        this.readers.readAll(server, target, READ_MS),
      );
    }
  }

  /** A repair would hide what a crash has cost. */
  async checkWhole(server: Server): Promise<void> {
    const { machine } = server;
    await this.play.until(`${machine.name} starts`, () => machine.replica !== undefined);
    const isWhole = machine.isWhole && machine.status?.damaged === false;
    if (this.isSound) this.play.expect("I10", isWhole, `${machine.name} starts with damage`);
  }

  /** Only this server has the content of a forgotten range, in a segment of live records. It is down. */
  async forgetWithout(server: Server): Promise<void> {
    const { stage, play } = this;
    await this.fill(1);
    await this.pin();
    await this.append(BUSY);
    for (let i = 0; i < 3; i++) await this.pin();
    await this.untilAgreed();
    stage.cluster.crash(server.machine, "kill");
    await this.erase(1);
    await this.expireAll();
    await play.until("the range is forgotten", () => stage.counts["forgottenRanges"] === 1);
    await this.reclaimAll();
  }
}

function script(play: (lab: Lab) => Promise<void>, storage?: Storage, readMs?: number): Script {
  return () => {
    const lab = new Lab(storage, readMs);
    return lab.perform(() => play(lab));
  };
}

/** What a server does with a sparse segment, up to the moment at which `isDone` holds. */
type Work = (lab: Lab) => Promise<{ readonly server: Server; readonly isDone: () => boolean }>;

/** Plays the same run for each disk call of the work, and crashes the server after that call. */
function crashAtEachCall(work: Work, how: "kill" | "power"): Script {
  return async () => {
    for (let count = 1; count < CALLS_MAX; count++) {
      const lab = new Lab();
      let hasCrashed = false as boolean;
      const violations = await lab.perform(async () => {
        hasCrashed = await crashAt(lab, work, count, how);
      });
      const when = `after a ${how === "kill" ? "kill" : "power cut"} at disk call ${count}`;
      if (violations.length > 0) {
        return violations.map(({ rule, message }) => ({ rule, message: `${when}: ${message}` }));
      }
      if (!hasCrashed) {
        return count > 1 ? [] : [{ rule: "X2", message: "no sparse segment is written" }];
      }
    }
    return [{ rule: "X2", message: "the disk calls do not end" }];
  };
}

/** Returns false if the work has fewer calls. */
async function crashAt(
  lab: Lab,
  work: Work,
  count: number,
  how: "kill" | "power",
): Promise<boolean> {
  const { play, stage } = lab;
  const { server, isDone } = await work(lab);
  const { machine } = server;
  let calls = 0;
  let syncedIndex = 0;
  machine.diskWatchers.add((call) => {
    if (!changesDisk(machine.disk, call) || (calls === 0 && !SPARSE_FILE.test(call.path))) return;
    if (++calls === count) machine.disk.stopAfter(call.number);
  });
  await play.until("the work ends", () => {
    syncedIndex = Math.max(syncedIndex, machine.log?.entries.syncedIndex ?? 0);
    return calls >= count || isDone();
  });
  if (calls < count) return false;
  await play.run(CALL_MS_MAX);
  // Otherwise all power cuts would keep the same changes.
  for (let i = 0; i < count; i++) chance(machine.random, 0.5);
  stage.cluster.crash(machine, how);
  stage.cluster.restart(machine);
  await lab.checkWhole(server);
  const lastIndex = machine.log?.lastIndex ?? 0;
  const lost = `${machine.name} had the entries up to ${syncedIndex}, and starts with those up to ${lastIndex}`;
  if (lab.isSound) play.expect("I7", lastIndex >= syncedIndex, lost);
  await lab.append(FORMER);
  await lab.untilAgreed();
  await lab.readAt(server, [FORMER, DEFAULT_TARGET]);
  await play.answer(lab.operator.reclaim(server));
  const left = machine.disk.medium.names(DIRECTORY).find((name) => SPARSE_FILE.test(name));
  if (lab.isSound) play.expect("X2", left === undefined, `${machine.name} keeps ${left}`);
  return true;
}

/** A crash at any other call leaves the same disk as a crash after the call before it. */
function changesDisk({ medium }: FaultDisk, { kind, path }: DiskCall): boolean {
  if (kind === "open") return !medium.has(path);
  if (kind === "unlink") return medium.has(path);
  return !["read", "size", "list", "free", "close"].includes(kind);
}

const merge: Work = async (lab) => {
  await lab.writeMixed();
  await lab.untilAgreed();
  const server = lab.follower;
  let isDone = false;
  void lab.operator.reclaim(server).then(() => (isDone = true));
  return { server, isDone: () => isDone };
};

/** The follower has acknowledged entries of two segments without learning of their commit. The piece replaces them. */
const installation: Work = async (lab) => {
  const { cluster } = lab.stage;
  const server = lab.follower;
  const { machine } = server;
  await lab.untilAgreed();
  const commitIndex = machine.status?.commitIndex ?? 0;
  await lab.withoutCommits(server, async () => {
    await lab.fill(1);
    await lab.append(FORMER);
  });
  cluster.crash(machine, "kill");
  await lab.writeMixed();
  await lab.reclaimAll();
  cluster.restart(machine);
  const isInstalled = (): boolean => (machine.status?.commitIndex ?? 0) > commitIndex + 2;
  return { server, isDone: isInstalled };
};

export const killsInMerge: Script = crashAtEachCall(merge, "kill");
export const powerCutsInMerge: Script = crashAtEachCall(merge, "power");
export const killsInInstallation: Script = crashAtEachCall(installation, "kill");
export const powerCutsInInstallation: Script = crashAtEachCall(installation, "power");

/** A server is killed before the deletion of a merged segment is durable, and its disk is then damaged. */
export const damageInMerge: Script = script(async (lab) => {
  const { cluster, world } = lab.stage;
  const { server } = await merge(lab);
  const { machine } = server;
  await lab.play.until("the deletion of a segment is not durable", () =>
    segmentNames(machine.disk, DIRECTORY, "durable").some(
      (name) => !machine.disk.medium.has(`${DIRECTORY}/${name}`),
    ),
  );
  cluster.crash(machine, "kill");
  const random = world.random("script");
  for (let i = 0; i < DAMAGE_ROUNDS; i++) {
    machine.wasDamaged = false;
    cluster.damage(machine, random);
  }
  machine.wasDamaged = true;
  cluster.restart(machine);
  await lab.append(FORMER);
  await lab.untilAgreed();
  await lab.readAt(server, [FORMER, DEFAULT_TARGET]);
});

/**
 * A follower merges cold segments with local ones whose packs are unusable after `fault`. E1 must hold at every disk
 * call, including those at which only the result of the merge has their entries.
 */
function mergeWithColdSegments(fault: (lab: Lab) => void): Script {
  return script(async (lab) => {
    const { play, objects, follower } = lab;
    const { machine } = follower;
    const tier = lab.tiers[machine.number - 1] as Tier;
    const fill = async (): Promise<void> => {
      for (let i = 0; i < 6; i++) await lab.append(DEFAULT_TARGET, 1, SEGMENT_BYTES);
    };
    await fill();
    await play.until("segments are evicted", () => tier.coldRanges.length > 2);
    fault(lab);
    await lab.append(FORMER);
    await fill();
    // The log merges only entries that it knows to be in packs.
    await play.run(PACKED_MS);
    let hasMergedAcross = false;
    machine.diskWatchers.add(() => {
      const unsafe = tier.unsafeEviction(objects);
      if (unsafe !== undefined) lab.stage.report("E1", unsafe);
      const [from, end] = committedMerge(machine.disk, DIRECTORY) ?? [0, 0];
      hasMergedAcross ||=
        machine.log?.tiering.isCold(from, from) === true &&
        objects.doubt(tier.clusterId, from, end) !== undefined;
    });
    await lab.repeat("the records are removed", () =>
      lab.stage.atLeader(({ replica }) =>
        replica.retention
          .removeBefore(DEFAULT_TARGET, replica.partitions.default.highWatermark)
          .then(() => true),
      ),
    );
    await lab.reclaimAll();
    if (lab.isSound) {
      play.expect("X2", hasMergedAcross, "no merge spans a cold segment and an unusable pack");
    }
    await lab.readAt(follower, [FORMER]);
  }, "tiering");
}

export const mergeAcrossUnverifiedPack: Script = mergeWithColdSegments(({ bucket, stage }) => {
  bucket.hold((stage.leader as Server).machine.process, "get", "packs/");
});

export const mergeAcrossDamagedPack: Script = mergeWithColdSegments(({ objects }) => {
  objects.spoiltShare = 1;
});

/** A follower merges entries of which no file says that they are committed, and starts again. */
export const startAfterMerge: Script = script(async (lab) => {
  const { stage, play, follower } = lab;
  await lab.untilAgreed();
  await lab.withoutCommits(follower, () => lab.writeMixed());
  await lab.untilAgreed();
  await play.answer(lab.operator.reclaim(follower));
  stage.cluster.crash(follower.machine, "power");
  stage.cluster.restart(follower.machine);
  await lab.checkWhole(follower);
  await lab.untilAgreed();
  await lab.readAt(follower, [FORMER, DEFAULT_TARGET]);
});

/** Reads begin at each disk call of a merge. */
export const readsInMerge: Script = script(
  async (lab) => {
    const { stage, play } = lab;
    const { server, isDone } = await merge(lab);
    const { machine } = server;
    const reads: Promise<unknown>[] = [];
    machine.diskWatchers.add(({ path }) => {
      if (isDone() || !SPARSE_FILE.test(path)) return;
      for (const target of [FORMER, DEFAULT_TARGET]) {
        stage.world.after(0, () => reads.push(lab.readers.readAll(server, target, READ_MS)));
      }
    });
    await play.until("the merge ends", isDone);
    const results = await play.answer(Promise.all(reads));
    if (lab.isSound) play.expect("L2", results?.includes(undefined) === false, "a read fails");
    await lab.checkWhole(server);
  },
  "disks",
  0.1,
);

/** A leader merges while it is cut off, and has a removal that is never committed. */
export const uncommittedRemoval: Script = script(async (lab) => {
  const { stage, play } = lab;
  const leader = stage.leader as Server;
  // The first pass learns that the level is committed.
  await lab.reclaimAll();
  await lab.fill(2);
  await lab.expireAll();
  await lab.append(BUSY);
  await lab.append(DEFAULT_TARGET);
  await lab.fill(3);
  stage.cluster.isolate(leader.machine);
  void lab.expire();
  await play.run(20);
  const { lastIndex = 0, commitIndex = 0 } = leader.machine.status ?? {};
  play.expect("X2", lastIndex > commitIndex, "the removal is not appended");
  await play.answer(lab.operator.reclaim(leader));
  await play.until("another server leads", () => (stage.leader ?? leader) !== leader);
  stage.cluster.network.healAll();
  await lab.untilAgreed();
  await lab.readAt(leader, [BUSY]);
});

/** Records expire while the store is down. The archive must still get them. */
export const expiredInOutage: Script = script(async (lab) => {
  const { stage, play, bucket, objects } = lab;
  await play.until("the archive begins", () => objects.head !== undefined);
  const uploads = lab.tiers.map(({ machine }) => bucket.hold(machine.process, "put", "packs/"));
  await lab.fill(6);
  const { index } = stage.ledger;
  await lab.expireAll();
  await lab.reclaimAll();
  for (const held of uploads) held.release();
  await lab.fill(1);
  await play.until("the packs have the records", () => (objects.head?.packsEnd ?? 0) > index);
  await play.answer(restore(lab, index));
  if (lab.isSound) {
    play.expect("X2", stage.counts["recentRestores"] === 1, "the restore is too late");
  }
}, "archive");

/**
 * A follower gets an aborted record, and a piece without its abort and without later records. It is read before it
 * has their removal.
 */
export const readBeforeRemoval: Script = script(async (lab) => {
  const { stage, play, follower } = lab;
  const { cluster } = stage;
  const { machine } = follower;
  cluster.crash(machine, "kill");
  for (let i = 0; i < 2; i++) await lab.pin();
  const abort = await lab.open(BUSY);
  await lab.pin();
  await lab.fill(1);
  await abort();
  await lab.fill(2);
  for (let i = 0; i < 2; i++) await lab.pin();
  await lab.expireAll();
  await lab.reclaimAll();
  let isHeld = false;
  cluster.isLost = ({ to }, envelope) => {
    const front = shortened(envelope, (entries) =>
      entries.findIndex(({ type }) => type === REMOVAL_ENTRY),
    );
    if (to !== machine.replicaId || front === undefined || cluster.counts["pieces"] === undefined) {
      return false;
    }
    return (isHeld = true);
  };
  // Then no server has the skipped entries in memory.
  for (const each of cluster.machines) {
    if (each.isUp) cluster.crash(each, "kill");
    cluster.restart(each);
  }
  await play.until("the follower installs a piece", () => isHeld);
  const reads = [0, 1].map((offset) =>
    stage.ask(follower, ({ replica }) =>
      replica
        .reader(recordsAt(replica, BUSY))
        .read(offset, 1)
        .then(
          () => "a batch",
          (error: unknown) => worldsError(error).code,
        ),
    ),
  );
  await play.run(100);
  cluster.isLost = undefined;
  const results = (await play.answer(Promise.all(reads))) ?? [];
  const haveWaited =
    results.filter((result) => result === "OFFSET_OUT_OF_RANGE").length === reads.length;
  play.expect("L2", haveWaited, `reads of removed records end with ${results.join(" and ")}`);
});

/** One of two erased records is removed. */
export const erasedBesideRemoved: Script = script(async (lab) => {
  const { stage, play } = lab;
  for (let i = 0; i < 3; i++) await lab.append(BUSY);
  await play.answer(lab.expire(2));
  for (const from of [2, 0]) await lab.erase(from);
  await play.until("a range is forgotten", () => stage.counts["forgottenRanges"] !== undefined);
});

/** A follower learns of an erasure only when its range is forgotten. */
export const forgottenWhileAway: Script = script(async (lab) => {
  const { follower } = lab;
  await lab.forgetWithout(follower);
  lab.stage.cluster.restart(follower.machine);
  await lab.untilAgreed();
  await lab.repeat("the follower erases the content", () => lab.operator.reclaim(follower));
});

/** Such a follower repairs a server that had erased the content. */
export const forgottenAndRepaired: Script = script(async (lab) => {
  const { stage, play, follower: away } = lab;
  const { cluster } = stage;
  // Otherwise the segment with the erased record fits into a merge with the first, and its repair would skip the record.
  await lab.pin();
  await lab.forgetWithout(away);
  const repaired = lab.members.find((each) => each !== away && each !== stage.leader) as Server;
  const { machine } = repaired;
  cluster.restart(away.machine);
  await lab.untilAgreed();
  cluster.isLost = ({ from, kind }) => kind === "fetchedEntries" && from !== away.machine.replicaId;
  const { medium } = machine.disk;
  const [erased = ""] = stage.ledger.erasedValues;
  const hasContent = ({ machine: { disk } }: Server, path: string): boolean =>
    Buffer.from(disk.medium.bytes(path)).includes(erased);
  const paths = away.machine.disk.medium.names(DIRECTORY).map((name) => `${DIRECTORY}/${name}`);
  const path = paths.find((each) => hasContent(away, each)) as string;
  machine.wasDamaged = true;
  medium.overwrite(path, 0, new Uint8Array(medium.bytes(path).length));
  await play.answer(stage.ask(repaired, ({ log }) => log.repairs.verify()));
  await play.until("the segment is repaired", () => machine.isWhole);
  play.expect("X2", hasContent(repaired, path), "the repair does not bring the content back");
  await lab.repeat("the content is erased again", () => lab.operator.reclaim(repaired));
});

export const twiceTheTraffic: Script = script(checkGrowth, "archive");
