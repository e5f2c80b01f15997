import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { seededRandom } from "#base";
import type { Message, StorageAppend } from "../index.ts";
import { RaftCluster } from "../testing/cluster.ts";
import { newEntry } from "../testing/entries.ts";

/** The values of a server, with ticks of 10 ms. */
const TIMEOUT = 25;
const COMMIT_TIMEOUT = 500;
const SECOND = 100;

/** A cluster in which messages and fsyncs take time. */
class TimedCluster extends RaftCluster {
  oneWayTicks = 0;
  fsyncTicks: (id: number) => number = () => 0;
  #now = 0;
  readonly #doneAt = new WeakMap<Message | StorageAppend, number>();

  constructor(count: number, seed = 1) {
    const ids = Array.from({ length: count }, (_, at) => at + 1);
    super(ids, {
      random: seededRandom(seed),
      electionTimeoutTicks: TIMEOUT,
      heartbeatTicks: 5,
      asynchronousStorage: true,
      preVote: true,
      checkQuorum: true,
      adaptiveTimeout: true,
      storageTimeoutTicks: 2 * TIMEOUT,
      commitTimeoutTicks: COMMIT_TIMEOUT,
    });
  }

  /** Returns the ticks until `holds` is true, or infinity after `ticksMax`. */
  until(holds: () => boolean, ticksMax: number): number {
    for (let ticks = 0; ticks <= ticksMax; ticks++) {
      if (holds()) return ticks;
      this.#now += 1;
      for (const [id, { raft, isDown }] of this.seats) {
        if (isDown) continue;
        raft.tick();
        this.work(id);
        while (this.#isStored(id) && this.store(id)) this.work(id);
      }
      const due = this.takeOut((message) => this.#isDone(message, this.oneWayTicks));
      for (const message of due) this.deliver(message);
    }
    return Infinity;
  }

  wait(ticks: number): void {
    this.until(() => false, ticks);
  }

  untilLeader(ticksMax: number, except = 0): number {
    const leads = (id: number): boolean => id !== except && this.raft(id).hasCommittedInTerm;
    return this.until(() => this.leader !== 0 && leads(this.leader), ticksMax);
  }

  untilCommitted(text: string, ticksMax: number): number {
    const leader = this.raft(this.leader);
    leader.propose([newEntry(text)]);
    const { lastIndex } = leader;
    return this.until(() => leader.commitIndex >= lastIndex, ticksMax);
  }

  /** A term or a vote needs two fsyncs. */
  #isStored(id: number): boolean {
    const { appends, storage } = this.seat(id);
    const [task] = appends;
    if (task === undefined) return true;
    const { term, vote } = task.hardState ?? storage.hardState;
    const isVote = term !== storage.hardState.term || vote !== storage.hardState.vote;
    const fsyncs = (isVote ? 2 : 0) + (task.entries.length > 0 ? 1 : 0);
    return this.#isDone(task, fsyncs === 0 ? 0 : fsyncs * this.fsyncTicks(id));
  }

  #isDone(work: Message | StorageAppend, ticks: number): boolean {
    const doneAt = this.#doneAt.get(work) ?? this.#now + ticks;
    this.#doneAt.set(work, doneAt);
    return doneAt <= this.#now;
  }
}

function led(count: number, seed = 1): TimedCluster {
  const cluster = new TimedCluster(count, seed);
  cluster.elect(1);
  cluster.wait(TIMEOUT);
  return cluster;
}

function hasEntries(message: Message): boolean {
  return message.kind === "appendEntries" && message.entries.length > 0;
}

describe("elections", () => {
  const conditions: [string, number, (id: number) => number, number][] = [
    ["fsyncs of 300 ms", 0, () => 30, 5],
    ["fsyncs of 2 s", 0, () => 200, 20],
    ["fsyncs of 2 s on every other server", 0, (id) => (id % 2) * 200, 30],
    ["a round trip of 280 ms", 14, () => 0, 15],
    ["a round trip of 500 ms", 25, () => 0, 20],
    ["fsyncs of 2 s and a round trip of 500 ms", 25, () => 200, 60],
  ];
  for (const [name, oneWayTicks, fsyncTicks, secondsMax] of conditions) {
    test(`with ${name}, new servers elect a leader, keep it, and replace it`, () => {
      for (let seed = 1; seed <= 6; seed++) {
        const cluster = new TimedCluster(seed % 2 === 0 ? 3 : 5, seed);
        Object.assign(cluster, { oneWayTicks, fsyncTicks });
        assert.ok(cluster.untilLeader(secondsMax * SECOND) < Infinity, `seed ${seed}: no leader`);
        const { id, term } = cluster.raft(cluster.leader);
        for (const text of "abc") assert.ok(cluster.untilCommitted(text, 10 * SECOND) < Infinity);
        assert.deepEqual([cluster.leader, cluster.raft(id).term], [id, term]);
        cluster.crash(id);
        assert.ok(cluster.untilLeader(secondsMax * SECOND) < Infinity, `seed ${seed}: no second`);
      }
    });
  }

  test("a vote that arrives after the timeout elects the candidate in the same term", () => {
    const cluster = new TimedCluster(2);
    cluster.fsyncTicks = (id) => (id === 2 ? 200 : 0);
    cluster.raft(1).campaign();
    cluster.untilLeader(10 * SECOND);
    assert.ok(cluster.eventsOf(1, "becamePreCandidate").length > 1);
    assert.deepEqual([cluster.leader, cluster.raft(1).term], [1, 1]);
  });

  test("a fast voter does not start the next election while a slow one stores its vote", () => {
    for (let seed = 1; seed <= 5; seed++) {
      const cluster = new TimedCluster(5, seed);
      cluster.fsyncTicks = (id) => (id > 2 ? 200 : 0);
      cluster.crash(5);
      cluster.raft(1).campaign();
      cluster.wait(10 * SECOND);
      assert.deepEqual([cluster.leader, cluster.raft(2).term], [1, 1]);
    }
  });

  test("neither slow times nor a partition leave a longer timeout behind", () => {
    const cluster = new TimedCluster(3);
    cluster.oneWayTicks = 25;
    cluster.untilLeader(20 * SECOND);
    assert.ok(cluster.raft(cluster.leader).patienceTicks > 4 * TIMEOUT);
    cluster.oneWayTicks = 0;
    cluster.isolate((cluster.leader % 3) + 1);
    cluster.wait(10 * SECOND);
    cluster.heal();
    for (let count = 0; count < 20; count++) cluster.untilCommitted("a", SECOND);
    cluster.wait(SECOND);
    for (const id of [1, 2, 3]) assert.equal(cluster.raft(id).patienceTicks, TIMEOUT);
  });

  test("a leader with a stretched timeout is not replaced by one voter that does not hear it", () => {
    const cluster = led(3);
    cluster.fsyncTicks = () => 70;
    cluster.untilCommitted("a", 5 * SECOND);
    cluster.wait(SECOND);
    cluster.lose = (message) => message.kind === "heartbeat" && message.to === 3;
    cluster.wait(10 * SECOND);
    assert.ok(cluster.eventsOf(3, "becamePreCandidate").length > 1);
    assert.deepEqual([cluster.leader, cluster.raft(1).term], [1, 1]);
  });

  test("a transfer waits for slow disks", () => {
    const cluster = led(3);
    cluster.fsyncTicks = () => 200;
    cluster.untilCommitted("a", 5 * SECOND);
    cluster.raft(1).propose([newEntry("b")]);
    cluster.raft(1).transferLeadership(2);
    cluster.untilLeader(20 * SECOND, 1);
    assert.equal(cluster.leader, 2);
  });
});

describe("a leader with a slow disk", () => {
  const cases: [string, (id: number) => number, number, boolean][] = [
    ["resigns if the other disks are fast", (id) => (id === 1 ? 70 : 0), 0, true],
    ["stays if all disks are slow", () => 200, 0, false],
    ["stays if the others are only somewhat faster", (id) => (id === 1 ? 200 : 70), 0, false],
    ["stays if the others need it for a quorum", (id) => (id === 1 ? 200 : 0), 3, false],
    ["stays if all disks need longer than the commit timeout", (id) => 700 + 50 * id, 0, false],
  ];
  for (const [name, fsyncTicks, down, resigns] of cases) {
    test(name, () => {
      const cluster = led(3);
      if (down !== 0) cluster.crash(down);
      cluster.fsyncTicks = fsyncTicks;
      cluster.raft(1).propose([newEntry("a")]);
      cluster.wait(12 * SECOND);
      assert.equal(cluster.eventsOf(1, "storageStalled").length, resigns ? 1 : 0);
      assert.equal(cluster.raft(cluster.leader).term, resigns ? 2 : 1);
      assert.equal(cluster.leader !== 1, resigns);
    });
  }

  test("stays if the others have committed only a part of what it writes", () => {
    const cluster = led(3);
    cluster.fsyncTicks = (id) => (id === 1 ? 300 : 0);
    cluster.raft(1).propose([newEntry("a")]);
    cluster.raft(1).propose([newEntry("b")]);
    const { lastIndex } = cluster.raft(1);
    cluster.lose = (message) =>
      message.kind === "appendEntries" && message.entries.at(-1)?.index === lastIndex;
    cluster.wait(2 * SECOND);
    assert.equal(cluster.raft(1).commitIndex, lastIndex - 1);
    assert.equal(cluster.leader, 1);
  });
});

describe("a leader whose entries do not arrive", () => {
  test("hands over, although it has the longest log", () => {
    for (let seed = 1; seed <= 10; seed++) {
      const cluster = led(3, seed);
      cluster.lose = (message) => message.from === 1 && hasEntries(message);
      cluster.raft(1).propose([newEntry("a")]);
      const ticks = cluster.untilLeader(COMMIT_TIMEOUT + 2 * SECOND, 1);
      assert.ok(ticks >= COMMIT_TIMEOUT && ticks < Infinity, `seed ${seed}: ${ticks} ticks`);
      assert.equal(cluster.eventsOf(1, "commitStalled").length, 1);
    }
  });

  test("hands over, although a minority acknowledges new entries", () => {
    const cluster = led(5);
    cluster.lose = (message) => message.from === 1 && message.to > 2 && hasEntries(message);
    for (let second = 0; second < 6; second++) {
      cluster.raft(1).propose([newEntry("a")]);
      cluster.wait(SECOND);
    }
    assert.equal(cluster.eventsOf(1, "commitStalled").length, 1);
  });

  test("hands over, although its slow disk is always busy with new entries", () => {
    const cluster = led(3);
    cluster.fsyncTicks = () => 2 * SECOND;
    cluster.lose = (message) => message.from === 1 && hasEntries(message);
    for (let count = 0; count < 5; count++) {
      cluster.raft(1).propose([newEntry("a")]);
      cluster.wait(2 * SECOND);
    }
    assert.equal(cluster.eventsOf(1, "commitStalled").length, 1);
  });

  test("stays if the others are no quorum, and reports the stall", () => {
    const cluster = led(3);
    cluster.crash(3);
    cluster.lose = hasEntries;
    cluster.raft(1).propose([newEntry("a")]);
    cluster.wait(3 * COMMIT_TIMEOUT);
    assert.equal(cluster.leader, 1);
    assert.ok(cluster.raft(1).stalledTicks >= 3 * COMMIT_TIMEOUT);
  });

  test("hands over if the large messages of so many voters do not arrive that no quorum is left", () => {
    const cluster = led(3);
    cluster.raft(1).reportHung(2);
    cluster.wait(4 * COMMIT_TIMEOUT);
    cluster.raft(1).reportHung(3);
    cluster.wait(COMMIT_TIMEOUT);
    assert.equal(cluster.leader, 1, "the first report has expired");
    cluster.raft(1).reportHung(2);
    assert.ok(cluster.untilLeader(2 * SECOND, 1) < Infinity);
  });

  test("gives a large entry more time", () => {
    const cluster = led(3);
    cluster.lose = hasEntries;
    cluster.raft(1).propose([{ ...newEntry(""), payload: new Uint8Array(12 * 1024 * 1024) }]);
    cluster.wait(2 * COMMIT_TIMEOUT);
    assert.equal(cluster.leader, 1);
    cluster.wait(COMMIT_TIMEOUT + SECOND);
    assert.equal(cluster.eventsOf(1, "commitStalled").length, 1);
  });
});
