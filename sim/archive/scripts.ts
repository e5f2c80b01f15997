/** Scripts for `sim/scenarios`: servers with their archive, and a successor that takes it over. */
import type { Row } from "../../src/storage/archive/packs/row.ts";
import type { StoreRequest } from "../../src/storage/archive/testing/memory-store.ts";
import { DEFAULT_TARGET, Deferred, sameThread, type TopicPartition } from "../../src/base/index.ts";
import type { Log } from "../../src/storage/log/index.ts";
import { ProducerTable, recordsAt } from "../../src/cluster/replica/index.ts";
import type { Replica } from "../../src/cluster/replica/index.ts";
import type { Violation } from "../checkers/index.ts";
import { collectRejections } from "../harness/index.ts";
import { violationOf } from "../outcome.ts";
import { QUIET, World } from "../world/index.ts";
import type { Archiver } from "./archiver.ts";
import { NO_STORE_FAULTS } from "./bucket.ts";
import { harm, HARM_KINDS } from "./harm.ts";
import type { Rival } from "./rival.ts";
import { ArchiveRun } from "./run.ts";
import { type Mixture, Stage } from "./stage.ts";

const INTERVAL_MS = 200;
const ORDERS: TopicPartition = { topic: "orders", partition: 0 };

/** No segment ends, so that the tail stays until the script asks for a pack. */
const CALM: Mixture = {
  swarm: { ...QUIET, tiny: false, tickMs: 50, topics: false },
  storeFaults: NO_STORE_FAULTS,
  outages: 0,
  backups: 0,
  harms: 0,
  scrubBytesPerSecond: 0,
  holds: true,
  rival: "successor",
  intervalMs: INTERVAL_MS,
  retentionMs: 0,
  limits: { packIntervalMs: INTERVAL_MS, maintenanceIntervalMs: 1_000, sweepIntervalMs: 1_000 },
};
const SHORT_TAIL: Mixture = { ...CALM, limits: { ...CALM.limits, tailObjectsMax: 2 } };
const SMALL_SEGMENTS: Mixture = { ...CALM, swarm: { ...CALM.swarm, tiny: true } };

class Script extends ArchiveRun {
  readonly owner: Archiver = this.archivers[0] as Archiver;
  readonly rival: Rival = this.rivals[0];

  /** Waits until a server leads. */
  async leading({ machine }: Archiver): Promise<{ readonly replica: Replica; readonly log: Log }> {
    await this.play.until(`${machine.name} leads`, () => machine.replica?.isLeading === true);
    const { replica, log } = machine;
    if (replica === undefined || log === undefined) throw new Error(`${machine.name} is down`);
    return { replica, log };
  }

  async elect(server: Archiver): Promise<void> {
    const { cluster, play } = this;
    await play.until("all members agree", () => cluster.hasConverged());
    const leader = cluster.leader();
    if (leader !== server.machine) {
      leader?.replica?.consensus.transferLeadership(server.machine.replicaId);
    }
    await this.leading(server);
  }

  async append(server: Archiver, count: number, to = DEFAULT_TARGET): Promise<void> {
    const { replica } = await this.leading(server);
    for (let i = 0; i < count; i++) await this.play.answer(this.load.append(replica, to));
  }

  /** Appends a record, and waits until the checker knows that it is archived. */
  async archive(server: Archiver): Promise<void> {
    const { log } = await this.leading(server);
    await this.append(server, 1);
    await this.play.until(
      `${server.machine.name} has archived its log`,
      () => server.hasCaughtUp && this.stage.archive.counted === this.stage.history.lastOf(log),
    );
  }
}

/** Plays a script on an archive that has a pack and a tail. It ends like a storm. */
async function playScript(
  mixture: Mixture,
  steps: (script: Script) => Promise<void>,
  replicas = 1,
): Promise<readonly Violation[]> {
  const script = new Script(new Stage(new World(1), mixture), replicas);
  const { violations } = script.stage;
  script.load.stop();
  const restore = collectRejections((error) => violations.push(violationOf(error)));
  try {
    if (replicas > 1) await script.elect(script.owner);
    for (let i = 0; i < 2; i++) await script.archive(script.owner);
    await steps(script);
    await script.settle();
  } catch (error) {
    violations.push(violationOf(error));
  } finally {
    restore();
  }
  return violations;
}

/** A request of the owner arrives after a successor has archived other entries at its indexes. */
function lateRequest(
  mixture: Mixture,
  method: StoreRequest["method"],
  prefix: string,
): Promise<readonly Violation[]> {
  return playScript(mixture, async (script) => {
    const { play, owner, rival, operator, stage } = script;
    const held = stage.archive.bucket.hold(owner.machine.process, method, prefix);
    await script.append(owner, 10);
    await play.until(`the owner sends ${method} ${prefix}`, () => !held.isEmpty);
    // Any other upload would tell the owner that it is deposed.
    await play.run(2 * INTERVAL_MS);
    rival.machine.start();
    await script.archive(rival);
    // A write of the successor that is still on its way could come between the owner's requests.
    await play.run(INTERVAL_MS);
    held.release();
    await play.run(INTERVAL_MS);
    await stage.archive.look();
    await play.answer(operator.restore(stage.archive, { kind: "end" }));
  });
}

/** A sweep would tell the owner that it is deposed. */
function withRareSweeps(mixture: Mixture): Mixture {
  return { ...mixture, limits: { ...mixture.limits, sweepIntervalMs: 10_000 } };
}

/** The object is beyond the stored end of its epoch: neither its writer nor a reader may count it. */
export function lateTail(): Promise<readonly Violation[]> {
  return lateRequest(withRareSweeps(CALM), "put", "tail/");
}

/** The former owner must not list its pack. */
export function latePack(): Promise<readonly Violation[]> {
  return lateRequest(withRareSweeps(SHORT_TAIL), "put", "packs/");
}

/** The listing shows objects that the former owner does not know, and must not delete. */
export function lateSweep(): Promise<readonly Violation[]> {
  return lateRequest(CALM, "list", "tail/");
}

/** A sweep begins while a job builds a pack, and lists the store after that pack's upload. */
export function sweepBesideJob(): Promise<readonly Violation[]> {
  return playScript(SMALL_SEGMENTS, async (script) => {
    const { play, owner, stage } = script;
    const sweepBegun = new Deferred<void>();
    let isBuilding = false;
    owner.jobs = {
      async run(job, input, options) {
        if (job.name === "archive.pack") {
          isBuilding = true;
          await sweepBegun.promise;
        }
        return sameThread.run(job, input, options);
      },
    };
    script.cluster.crash(owner.machine, "kill");
    script.cluster.restart(owner.machine);
    await script.append(owner, 30);
    await play.until("a job builds a pack", () => isBuilding);
    // A sweep that began earlier ends meanwhile.
    await play.run(INTERVAL_MS);
    const listing = stage.archive.bucket.hold(owner.machine.process, "list", "packs/");
    await play.until("a sweep lists the packs", () => !listing.isEmpty);
    sweepBegun.resolve();
    await play.run(INTERVAL_MS);
    listing.release();
    await play.run(INTERVAL_MS);
  });
}

/** The owner reads a pack to erase a record. Its successor has done that, so the pack is not lost. */
export function lateRead(): Promise<readonly Violation[]> {
  return playScript(withRareSweeps(CALM), async (script) => {
    const { play, owner, rival, stage } = script;
    const { bucket } = stage.archive;
    const { replica } = await script.leading(owner);
    const held = bucket.hold(owner.machine.process, "get", "packs/");
    await play.answer(replica.eraser.eraseRecords(DEFAULT_TARGET, { from: 0, to: 2 }));
    await play.until("the owner reads a pack", () => !held.isEmpty);
    const former = bucket.direct.keys("packs/");
    rival.machine.start();
    await play.until("a pack is replaced", () =>
      former.some((key) => !bucket.direct.objects.has(key)),
    );
    held.release();
    await play.run(INTERVAL_MS);
  });
}

/**
 * `head` lists a new pack, but its writer gets no answers. The retention has been reading a pack since
 * before that write, and a sweep comes next.
 */
export function unansweredListing(): Promise<readonly Violation[]> {
  return playScript({ ...SHORT_TAIL, retentionMs: 500 }, async (script) => {
    const { play, owner, stage } = script;
    const { bucket } = stage.archive;
    const reads = bucket.hold(owner.machine.process, "get", "packs/");
    await play.until("the retention reads a pack", () => !reads.isEmpty);
    const begunAtMs = stage.world.nowMs;
    for (let i = 0; stage.world.nowMs < begunAtMs + 10_000 && play.violations.length === 0; i++) {
      const held = bucket.hold(owner.machine.process, "swap", "head");
      if (i === 0) for (let j = 0; j < 2; j++) await script.archive(owner);
      await play.until("the owner writes `head`", () => !held.isEmpty);
      // By then the uploader has given up, and no longer protects its pack.
      if (stage.world.nowMs > begunAtMs + 4_000) reads.release();
      bucket.faults = { ...NO_STORE_FAULTS, unanswered: 1 };
      held.release();
      bucket.faults = NO_STORE_FAULTS;
    }
  });
}

/**
 * A successor starts while the store is down. Between its listing and its write of `head`, the owner
 * archives one more record.
 */
export function uploadInsideClaim(): Promise<readonly Violation[]> {
  return playScript(CALM, async (script) => {
    const { play, owner, rival, stage } = script;
    const { bucket } = stage.archive;
    const held = bucket.hold(rival.machine.process, "swap", "head");
    // For longer than a start repeats its requests.
    bucket.downUntilMs = stage.world.nowMs + 2_500;
    rival.machine.start();
    await play.until("the successor writes `head`", () => !held.isEmpty);
    await script.archive(owner);
    held.release();
    await script.archive(rival);
  });
}

/**
 * While the store is down, a server without room for a hold rewrites segments without their removed
 * records. Its packs have every entry, but a restore to before the removal would lack those records.
 */
export function emptiedBeforePacked(): Promise<readonly Violation[]> {
  const swarm = { ...SMALL_SEGMENTS.swarm, segmentBytesMax: 8_192 };
  return playScript({ ...SMALL_SEGMENTS, swarm, holds: false }, async (script) => {
    const { play, owner, operator, stage } = script;
    const { replica, log } = await script.leading(owner);
    stage.archive.bucket.downUntilMs = Infinity;
    // The last sealed segment is rewritten, whereas earlier ones would be merged.
    while (log.entries.segmentCount === 1 && play.violations.length === 0) {
      await script.append(owner, 1, ORDERS);
    }
    const index = log.lastIndex;
    await play.answer(
      replica.retention.removeBefore(ORDERS, recordsAt(replica, ORDERS)?.highWatermark ?? 0),
    );
    await play.answer(log.retention.reclaim.run());
    play.expect("T7", log.retention.reclaimStatus.reclaimedBytes > 0, "no segment was rewritten");
    stage.archive.bucket.downUntilMs = 0;
    await script.archive(owner);
    await play.answer(operator.restore(stage.archive, { kind: "index", index }));
  });
}

/** A server starts and deletes records while it cannot read `head`. They must still reach a pack. */
export function restartInOutage(): Promise<readonly Violation[]> {
  return playScript(SMALL_SEGMENTS, async (script) => {
    const { play, owner, cluster, stage } = script;
    stage.archive.bucket.downUntilMs = Infinity;
    await script.append(owner, 30);
    cluster.crash(owner.machine, "kill");
    cluster.restart(owner.machine);
    const { replica } = await script.leading(owner);
    await script.append(owner, 1);
    await play.answer(
      replica.retention.removeBefore(DEFAULT_TARGET, replica.partitions.default.highWatermark),
    );
    await play.run(2_000);
  });
}

/** A quiet topic keeps the log's start, while the records of another one are removed. */
export function removedAtTarget(): Promise<readonly Violation[]> {
  return playScript(SMALL_SEGMENTS, async (script) => {
    const { play, owner } = script;
    const { replica } = await script.leading(owner);
    await script.append(owner, 20, ORDERS);
    await script.archive(owner);
    await play.answer(replica.retention.removeBefore(ORDERS, 15));
    await script.archive(owner);
  });
}

/** Each kind of harm in the middle of a tail with an erasure. Listings have no order, and half of the downloads are cut. */
export function harmedTail(): Promise<readonly Violation[]> {
  const storeFaults = { ...NO_STORE_FAULTS, isUnordered: true };
  // The maintenance would replace the tail by a pack.
  const limits = { ...CALM.limits, maintenanceIntervalMs: 20_000 };
  return playScript({ ...CALM, storeFaults, limits }, async (script) => {
    const { play, owner, operator, stage } = script;
    const { replica } = await script.leading(owner);
    for (let i = 0; i < 4; i++) await script.archive(owner);
    await play.answer(replica.eraser.eraseRecords(DEFAULT_TARGET, { from: 0, to: 2 }));
    for (let i = 0; i < 2; i++) await script.archive(owner);
    stage.archive.bucket.faults = { ...storeFaults, refused: 0.1, cut: 0.5 };
    for (const kind of HARM_KINDS) {
      await play.answer(operator.restoreHarmed(stage.archive, { at: -2, kind }));
    }
  });
}

/** Under one leader, the store harms three packs in three ways, and loses the newest tail object. */
export function harmedPacks(): Promise<readonly Violation[]> {
  // The next round of the scrub is too late for the missing pack, so only the comparison finds that in time.
  const limits = { ...CALM.limits, checkIntervalMs: 1_000, scrubRoundMs: 150_000 };
  return playScript({ ...SMALL_SEGMENTS, scrubBytesPerSecond: 4e6, limits }, async (script) => {
    const { play, owner, repairs, stage } = script;
    const { direct } = stage.archive.bucket;
    const random = stage.world.random("script");
    await script.append(owner, 30);
    await play.run(3_000);
    await script.archive(owner);
    const { packs = [], tail = [] } = (await stage.archive.look()) ?? {};
    for (const [at, kind] of HARM_KINDS.entries()) {
      repairs.add(harm(direct, packs[at] as Row, kind, random));
    }
    repairs.add(harm(direct, tail.at(-1) as Row, "lost", random));
  });
}

/**
 * The store loses the packs before and after the log start. The next leader has other segment boundaries: its
 * first segment begins inside the first of these packs, and is sparse. So nothing has the state between the packs.
 */
export function harmedAtLogStart(): Promise<readonly Violation[]> {
  const swarm = { ...CALM.swarm };
  const limits = { ...CALM.limits, tailObjectsMax: 2, headPollMs: INTERVAL_MS };
  const steps = async (script: Script): Promise<void> => {
    const { play, owner, cluster, repairs, stage } = script;
    const next = script.archivers[1] as Archiver;
    // A server reads its segment size when it starts.
    swarm.tiny = true;
    cluster.crash(next.machine, "kill");
    cluster.restart(next.machine);
    const { replica, log } = await script.leading(owner);
    while (log.entries.segmentCount === 1 && play.violations.length === 0) {
      await script.append(owner, 1);
    }
    // This record keeps the owner's second segment.
    await script.append(owner, 2, ORDERS);
    await script.append(owner, 40);
    for (let i = 0; i < 4; i++) await script.archive(owner);
    await play.answer(log.retention.topics.findFirstNeededIndex());
    await play.answer(
      replica.retention.removeBefore(DEFAULT_TARGET, replica.partitions.default.highWatermark),
    );
    for (let i = 0; i < 4; i++) await script.archive(owner);
    const nextLog = next.machine.log as Log;
    await play.answer(nextLog.retention.reclaim.run());

    const { index } = log.control.logStart;
    const { packs = [] } = (await stage.archive.look()) ?? {};
    const harmed = packs.filter(({ before, after }) => [before.index, after.index].includes(index));
    const state = nextLog.entries.committed.knownStateAt(index, new ProducerTable());
    const isReached =
      (await play.answer(state)) === undefined &&
      harmed.length === 2 &&
      (harmed[0] as Row).before.index < nextLog.entries.firstIndex;
    play.expect("X2", isReached, "the log start is not inside a sparse first segment");
    for (const row of harmed) {
      repairs.add(harm(stage.archive.bucket.direct, row, "lost", stage.world.random("script")));
    }
    await script.elect(next);
  };
  return playScript({ ...CALM, swarm, limits, rival: "none" }, steps, 3);
}

/** A second successor takes the archive from the first, which then starts with and without the store. */
export function replacedSuccessor(): Promise<readonly Violation[]> {
  return playScript({ ...CALM, limits: { ...CALM.limits, headPollMs: 1_000 } }, async (script) => {
    const { play, rivals, stage } = script;
    for (const rival of rivals) {
      rival.machine.start();
      await script.archive(rival);
    }
    await play.run(6_000);
    stage.archive.bucket.downUntilMs = Infinity;
    await play.run(9_000);
  });
}
