/** Failures of compaction that need a fixed order of events, or more time than a seed has. */
import { LANE_LIMITS } from "../../src/groups/consumers/core/index.ts";
import type { Violation } from "../checkers/index.ts";
import { QUIET, World } from "../world/index.ts";
import { shortened } from "./ambush.ts";
import { TOPICS } from "./ledger.ts";
import type { Mixture } from "./mixture.ts";
import { CompactionRun } from "./run.ts";
import type { Server } from "./server.ts";
import { Stage } from "./stage.ts";
import { STATE, type Transaction } from "./writers.ts";

export const CALM: Mixture = {
  swarm: { ...QUIET, tickMs: 50 },
  limits: { intervalMs: 100, recentMs: 0 },
  lagMsMin: 0,
  deleteRetentionMs: 0,
  dirtyBytes: 1_000_000,
  waitMs: 300,
  batches: 0,
  ballast: 0,
  tombstoneShare: 0,
  transactionals: 0,
  group: { topic: TOPICS.state, order: "key", workers: 0 },
  laneLimits: LANE_LIMITS,
  erasures: 0,
  removals: 0,
  settingChanges: 0,
  reclaims: 0,
  ambushShare: 0,
  cutShare: 0,
  stragglers: 0,
};
const COMPACTION_ENTRY = 10;
const RETENTION_PASS_MS = 10_000;

export type Script = () => Promise<readonly Violation[]>;

/** Three servers. The only faults are those of the script. */
export class Lab extends CompactionRun {
  constructor(mixture: Partial<Mixture>) {
    super(new Stage(new World(1), 3, { ...CALM, ...mixture }));
  }

  get follower(): Server {
    return this.stage.servers.find((server) => server !== this.stage.leader) as Server;
  }

  /** One batch for each key. A segment has room for a few. */
  async write(...keys: readonly number[]): Promise<void> {
    for (const key of keys) {
      const done = await this.play.answer(
        this.writers.append(STATE, [this.writers.value(key, 600)]),
      );
      this.play.expect("X2", done === true, "an append of the script fails");
    }
  }

  erase(from: number): Promise<unknown> {
    return this.stage.atLeader(({ replica }) =>
      replica.eraser.eraseRecords(STATE, { from, to: from + 1 }),
    );
  }

  compacted(): Promise<void> {
    const of = this.stage.ledger.named(STATE);
    return this.play.until("a round ends", () => of.compactedTo === of.records.length);
  }

  /** Starts the straggler, and reads it while it has only the entries before the round. */
  async catchUpInSteps(straggler: Server): Promise<void> {
    const { stage, play } = this;
    const { cluster } = stage;
    let isHeld = false;
    cluster.isLost = ({ to }, envelope) => {
      if (to !== straggler.machine.replicaId) return false;
      const front = shortened(envelope, (entries) =>
        entries.findIndex(({ type }) => type === COMPACTION_ENTRY),
      );
      if (front === undefined) return false;
      if (!isHeld) stage.world.after(1, () => cluster.hand(front));
      return (isHeld = true);
    };
    // Then no server has the whole entries in memory.
    for (const machine of cluster.machines) {
      if (machine.isUp) cluster.crash(machine, "kill");
      cluster.restart(machine);
    }
    await play.until("the straggler gets the first entries", () => isHeld);
    await play.run(100);
    const read = this.readers.readAll(straggler, STATE, 2_000);
    void this.readers.follow(straggler, STATE);
    await play.run(100);
    cluster.isLost = undefined;
    play.expect("L2", (await play.answer(read)) === true, "a read does not wait for the copy");
  }
}

export function script(play: (lab: Lab) => Promise<void>, mixture: Partial<Mixture> = {}): Script {
  return () => {
    const lab = new Lab(mixture);
    return lab.watch(async () => {
      await play(lab);
      await lab.readAll();
    });
  };
}

/** A server that is behind gets the originals without their records, and is read before the switch. */
export const emptiedOriginals: Script = script(async (lab) => {
  const { follower, stage, play } = lab;
  stage.cluster.crash(follower.machine, "kill");
  await lab.write(1, 2, 2, 2, 2, 2, 2, 2, 2, 2);
  await lab.compacted();
  for (const server of stage.servers) await play.answer(lab.operator.reclaim(server));
  const saved = stage.leader?.machine.log?.retention.reclaimStatus.reclaimedBytes ?? 0;
  play.expect("X2", saved > 2_000, `rewriting has given back ${saved} bytes`);
  await lab.catchUpInSteps(follower);
});

/** Such a server gets an aborted batch with its records, and the marker without its own. */
export const emptiedAbortMarker: Script = script(
  async (lab) => {
    const { follower, stage, play, writers } = lab;
    stage.cluster.crash(follower.machine, "kill");
    const transaction = (await play.answer(writers.init("writer", 60_000))) as Transaction;
    await play.answer(writers.append(STATE, [writers.value(1)], transaction));
    for (let i = 0; i < 4; i++) await play.answer(writers.addBallast());
    // The marker is in the last sealed segment, which is rewritten instead of merged.
    await lab.write(2, 2, 2);
    await play.answer(writers.end(transaction, false));
    await lab.write(2, 2, 2, 2, 2, 2);
    await lab.compacted();
    for (const server of stage.servers) await play.answer(lab.operator.reclaim(server));
    await lab.catchUpInSteps(follower);
  },
  { swarm: { ...CALM.swarm, tailCacheBytesMax: 65_536, segmentBytesMax: 8_192 } },
);

/** The topic is deleted when it is empty, and all its records are in the copy when retention looks. */
export const fullyCompacted: Script = script(async (lab) => {
  await lab.write(1, 2, 2);
  await lab.compacted();
  await lab.play.run(RETENTION_PASS_MS);
});

/** The erased record is in a copy that has been replaced, and in segments that are mostly in use. */
export const erasedInFormerCopy: Script = script(
  async (lab) => {
    const { play, writers } = lab;
    const addBallast = async (): Promise<void> => {
      for (let i = 0; i < 4; i++) await play.answer(writers.addBallast());
    };
    for (let round = 0; round < 2; round++) {
      await play.answer(writers.append(STATE, [writers.value(1), writers.value(1)]));
      await addBallast();
      await lab.compacted();
      await addBallast();
    }
    await play.answer(lab.erase(1));
  },
  { swarm: { ...CALM.swarm, segmentBytesMax: 8_192 } },
);

/** A record is erased between its copying and the switch. */
export const erasedDuringRound: Script = script(async (lab) => {
  const { stage, play, writers } = lab;
  // One batch, so that no round copies only the first record.
  await play.answer(writers.append(STATE, [writers.value(1), writers.value(1)]));
  stage.onEntry = ({ kind }) => {
    if (kind !== "append") return;
    stage.onEntry = undefined;
    stage.world.after(0, () => void lab.erase(1));
  };
  await lab.compacted();
  const [older] = stage.ledger.named(STATE).records;
  play.expect("X2", older?.droppedIndex === Infinity, "the erasure comes after the switch");
});
