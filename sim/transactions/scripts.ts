/** Failures of transactions that need a fixed order of events. */
import type { TopicPartition } from "../../src/base/index.ts";
import { ask, reclaim } from "../archive/load.ts";
import type { Violation } from "../checkers/index.ts";
import { QUIET, World } from "../world/index.ts";
import type { Broker, Served } from "./broker.ts";
import { batchesOf } from "./producer.ts";
import { TARGETS } from "./readers.ts";
import type { Fate } from "./route.ts";
import { TransactionsRun } from "./run.ts";
import { NO_ANSWER, Session, type Dialect } from "./session.ts";
import { Stage, type Mixture } from "./stage.ts";

export const CALM: Mixture = {
  swarm: { ...QUIET, tickMs: 50 },
  timeoutMs: 60_000,
  lateShare: 0,
  unansweredShare: 0,
  abortShare: 0,
  stallShare: 0,
  vanishings: 0,
  takeOvers: 0,
  removals: 0,
  topicDeletions: 0,
  operatorAborts: 0,
};
const EVEN = TARGETS[0] as TopicPartition;
const TRIES_MAX = 20;

type Script = () => Promise<readonly Violation[]>;

/** Three servers and one producer. The only faults are those of the script. */
class Lab extends TransactionsRun {
  readonly session: Session;

  constructor(dialect: Dialect, mixture: Partial<Mixture>) {
    super(new Stage(new World(1), 3, { ...CALM, ...mixture }));
    this.network.isScripted = true;
    this.session = new Session(this.network, 0, dialect);
  }

  get leader(): Broker {
    return this.stage.leader as Broker;
  }

  get follower(): Broker {
    return this.stage.brokers.find((broker) => broker !== this.leader) as Broker;
  }

  /** Repeats a request until it succeeds. */
  async must(request: (session: Session) => Promise<number>): Promise<void> {
    for (let tries = 0; tries < TRIES_MAX && this.play.violations.length === 0; tries++) {
      if ((await this.play.answer(request(this.session))) === 0) return;
      await this.play.run(100);
    }
    this.play.expect("X2", false, "a request of the script fails");
  }

  /** Sends a request that gets no answer. */
  async lose(fate: Fate, request: (session: Session) => Promise<number>): Promise<void> {
    this.session.fate = fate;
    const code = await this.play.answer(request(this.session));
    this.session.fate = undefined;
    this.play.expect("X2", code === NO_ANSWER, `a request of the script has the answer ${code}`);
  }

  /** Begins a transaction, or continues it, with the outputs of one input. */
  async write(input: number): Promise<void> {
    for (const { target, values } of batchesOf(0, input, input + 1)) {
      await this.must((session) => session.addPartition(target));
      await this.must((session) => session.produce(target, values));
    }
  }

  async addOffset(next: number): Promise<void> {
    await this.must((session) => session.addOffsets());
    await this.must((session) => session.commitOffset(next));
  }

  async commit(next: number): Promise<void> {
    await this.addOffset(next);
    await this.must((session) => session.end(true));
    this.acknowledged(next);
  }

  acknowledged(next: number): void {
    this.stage.ledger.acknowledged({ worker: 0, next }, this.session.sent.splice(0));
  }

  releaseLate(): void {
    for (const release of this.session.late) release();
  }

  async lead({ machine }: Broker): Promise<void> {
    this.leader.machine.replica?.consensus.transferLeadership(machine.replicaId);
    await this.play.until("the leader changes", () => machine.replica?.decides === true);
    this.session.close();
  }

  /** Cuts the leader off, and waits for the next one. */
  async depose(): Promise<void> {
    const { cluster } = this.stage;
    const { machine } = this.leader;
    cluster.isolate(machine);
    await this.play.until("another server leads", () => (cluster.leader() ?? machine) !== machine);
    this.session.close();
  }

  async call({ served }: Broker, call: (served: Served) => Promise<unknown>): Promise<void> {
    if (served !== undefined) await this.play.answer(call(served));
  }
}

function script(
  dialect: Dialect,
  play: (lab: Lab) => Promise<void>,
  mixture: Partial<Mixture> = {},
): Script {
  return () => {
    const lab = new Lab(dialect, mixture);
    return lab.watch(async () => {
      await lab.must((session) => session.init());
      await play(lab);
      lab.stage.cluster.network.healAll();
      await lab.readAll();
    });
  };
}

/** A commit is repeated on another connection. The first one arrives within the next transaction. */
async function endLate(lab: Lab, elsewhere?: Broker): Promise<void> {
  const first = lab.leader;
  await lab.write(0);
  await lab.addOffset(1);
  await lab.lose("late", (session) => session.end(true));
  if (elsewhere !== undefined) await lab.lead(elsewhere);
  await lab.must((session) => session.end(true));
  lab.acknowledged(1);
  await lab.write(1);
  if (elsewhere !== undefined) await lab.lead(first);
  await lab.play.run(100);
  lab.releaseLate();
  await lab.play.run(100);
  await lab.commit(2);
}

export const lateEnd: Script = script("version1", endLate);

export const lateEndAfterElections: Script = script("version1", (lab) =>
  endLate(lab, lab.follower),
);

/** A delayed batch arrives in the same turn as the abort of its transaction. */
export const batchWithAbort: Script = script("kafkajs", async (lab) => {
  await lab.must((session) => session.addPartition(EVEN));
  await lab.lose("late", (session) => session.produce(EVEN, ["0:0"]));
  await lab.must((session) => session.fetchOffset());
  lab.leader.machine.process.pause(50);
  const aborted = lab.session.end(false);
  await lab.play.run(30);
  lab.releaseLate();
  await lab.play.answer(aborted);
  await lab.play.run(100);
  const { open } = lab.stage.ledger;
  lab.play.expect("K1", open.size === 0, "a batch is appended behind the end of its transaction");
});

/** The answer to a batch is lost. The producer aborts, and sends it again with the same sequence. */
export const abortedBatchAgain: Script = script("kafkajs", async (lab) => {
  const produce = (session: Session): Promise<number> => session.produce(EVEN, ["0:0"]);
  await lab.must((session) => session.addPartition(EVEN));
  await lab.lose("unanswered", produce);
  await lab.must((session) => session.end(false));
  await lab.must((session) => session.addPartition(EVEN));
  if ((await lab.play.answer(produce(lab.session))) === 0) await lab.commit(1);
});

/** A leader without a majority appends an abort. The next one commits the transaction. */
export const truncatedAbort: Script = script(
  "version1",
  async (lab) => {
    await lab.write(0);
    const { leader } = lab;
    lab.stage.cluster.isolate(leader.machine);
    leader.ask(({ topics }) => topics.transactions.abort({ transactionalId: "worker-0" }, {}));
    await lab.depose();
    await lab.commit(1);
    lab.stage.cluster.network.healAll();
    await lab.play.run(500);
  },
  { swarm: { ...CALM.swarm, tiny: false, tailCacheBytesMax: 0 } },
);

/** A producer sends its commit to the former leader, which knows only its previous transaction. */
export const commitAtDeposedLeader: Script = script("version1", async (lab) => {
  await lab.write(0);
  await lab.commit(1);
  await lab.play.run(100);
  const { leader } = lab;
  const { machine } = lab.follower;
  // It takes an election timeout until the leader notices that it has no majority.
  lab.stage.cluster.isLost = ({ to }) =>
    to === leader.machine.replicaId && machine.status?.role !== "follower";
  await lab.lead(lab.follower);
  await lab.write(1);
  await lab.addOffset(2);
  lab.session.close();
  await lab.play.answer(lab.session.routes.coordinator.connect(leader));
  if ((await lab.play.answer(lab.session.end(true))) === 0) lab.acknowledged(2);
  lab.stage.cluster.isLost = undefined;
});

/** A leader that is shutting down commits a transaction, responds and closes, all in one event. */
export const commitDuringShutdown: Script = script("kafkajs", async (lab) => {
  const { play, stage } = lab;
  await lab.write(0);
  await lab.addOffset(1);
  const { machine } = lab.leader;
  const lastIndex = machine.status?.lastIndex;
  // The followers respond after the leader's fsync, so closing does not wait for the disk.
  for (const other of stage.cluster.machines) {
    if (other !== machine) other.process.pause(50);
  }
  const ended = lab.session.end(true);
  await play.until("the commit is appended", () => machine.status?.lastIndex !== lastIndex);
  // No follower learns the new commit index before the producer gets its response.
  stage.cluster.isLost = ({ from }) => from === machine.replicaId;
  stage.cluster.stop(machine);
  play.expect("X2", (await play.answer(ended)) === 0, "the commit is not acknowledged");
  play.expect("X2", machine.replica === undefined, "the leader has not closed");
  lab.acknowledged(1);
  stage.cluster.isLost = undefined;
});

/** The offsets of a commit must be read from the disk, and a worker asks for them meanwhile. */
export const offsetsBehindCommit: Script = script(
  "version2",
  async (lab) => {
    await lab.write(0);
    await lab.addOffset(1);
    const ended = lab.session.end(true);
    await lab.play.until("the transaction ends", () => lab.stage.ledger.nextInput(0) === 1);
    await lab.must((session) => session.fetchOffset());
    await lab.play.answer(ended);
  },
  { swarm: { ...CALM.swarm, tiny: false, readMs: 40, tailCacheBytesMax: 0 } },
);

/** A server that is behind gets the batches of an open transaction without their records. */
export const emptiedOpenBatch: Script = script("version1", async (lab) => {
  const { leader, follower } = lab;
  const value = "0:0".padEnd(600);
  // A record of `default` keeps the log from starting behind the batch.
  await lab.call(leader, ({ replica }) => replica.appends.append({ value: Buffer.from("kept") }));
  lab.stage.cluster.crash(follower.machine, "kill");
  await lab.must((session) => session.addPartition(EVEN));
  // Both batches are in the last sealed segment, which is rewritten instead of merged.
  for (let i = 0; i < 2; i++) await lab.must((session) => session.produce(EVEN, [value]));
  await lab.call(leader, ({ replica }) => replica.retention.removeBefore(EVEN, 2));
  await lab.call(leader, ({ replica }) =>
    replica.appends.append({ value: Buffer.from(value) }, { to: EVEN }),
  );
  const { cluster } = lab.stage;
  for (const machine of cluster.machines) ask(machine, (_, log) => reclaim(log));
  await lab.play.run(500);
  const saved = leader.machine.log?.retention.reclaimStatus.reclaimedBytes ?? 0;
  lab.play.expect("X2", saved > 500, `rewriting has given back ${saved} bytes`);
  // Then no server has the whole entries in memory.
  for (const machine of cluster.machines) {
    if (machine.isUp) cluster.crash(machine, "kill");
    cluster.restart(machine);
  }
});

/** A record in the middle of a committed batch is erased. Storms rarely fetch such a batch. */
export const erasedInBatch: Script = script("version2", async (lab) => {
  for (const { target, values } of batchesOf(0, 0, 6)) {
    await lab.must((session) => session.addPartition(target));
    await lab.must((session) => session.produce(target, values));
  }
  await lab.commit(6);
  await lab.call(lab.leader, ({ replica }) =>
    replica.eraser.eraseRecords(EVEN, { from: 1, to: 2 }),
  );
  const end = (await lab.play.answer(lab.readers.fetch(EVEN, 0, 64 * 1_024))) ?? 0;
  lab.play.expect("X2", end >= 3, `the Fetch ends at ${end}`);
});

/** The records of a transaction are older than their topic keeps them before it ends. */
export const openPastRetention: Script = script("version2", async (lab) => {
  await lab.write(0);
  await lab.play.run(21_000);
  await lab.commit(1);
});

/** A producer vanishes, and another server leads before its transaction has timed out. */
export const vanishedProducer: Script = script(
  "version2",
  async (lab) => {
    await lab.write(0);
    await lab.lead(lab.follower);
    await lab.awaitTimeouts();
  },
  { timeoutMs: 500 },
);

/** A producer stops for longer than its timeout, and then goes on with the same transaction. */
export const stalledProducer: Script = script(
  "version1",
  async (lab) => {
    await lab.write(0);
    await lab.awaitTimeouts();
    if ((await lab.play.answer(lab.session.addOffsets())) !== 0) return;
    await lab.write(1);
    await lab.commit(2);
  },
  { timeoutMs: 500 },
);
