/** The log (paper 5.3, 5.4.2). */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import type { AppendEntries, Entry } from "../index.ts";
import { RaftCluster } from "../testing/cluster.ts";
import { entryOf, newEntry } from "../testing/entries.ts";

function entry(index: number, term: number): Entry {
  return entryOf(term, index, `${term}/${index}`);
}

function append(
  from: number,
  to: number,
  term: number,
  previous: readonly [index: number, term: number],
  terms: readonly number[],
  commit = 0,
): AppendEntries {
  const [previousIndex, previousTerm] = previous;
  const entries = terms.map((each, at) => entry(previousIndex + 1 + at, each));
  return {
    kind: "appendEntries",
    from,
    to,
    term,
    previousIndex,
    previousTerm,
    entries,
    commit,
    damageId: 0,
    repairIndex: 0,
  };
}

/** Gives replica `id` durable, uncommitted entries of these terms. */
function logOf(cluster: RaftCluster, id: number, terms: readonly number[], vote = 0): void {
  const { storage } = cluster.seat(id);
  storage.append(terms.map((term, at) => entry(at + 1, term)));
  storage.hardState = { term: terms.at(-1) ?? 0, vote, commit: 0 };
  cluster.restart(id);
}

const answersOf = (cluster: RaftCluster) =>
  cluster.messages.flatMap((message) =>
    message.kind === "appendEntriesResponse" ? [message] : [],
  );

describe("log replication (5.3)", () => {
  test("a leader appends, replicates and commits; all replicas apply in order", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.propose(1, "a", "b");
    for (const id of [1, 2, 3]) assert.deepEqual(cluster.appliedBy(id), ["1:", "1:a", "1:b"]);
  });

  test("an entry is committed when a majority holds it durably", () => {
    for (const [size, others, committed] of [
      [3, 0, false],
      [3, 1, true],
      [5, 1, false],
      [5, 2, true],
    ] as const) {
      const ids = Array.from({ length: size }, (_, at) => at + 1);
      const cluster = new RaftCluster(ids);
      cluster.elect(1);
      cluster.lose = ({ kind, from }) => kind === "appendEntriesResponse" && from > others + 1;
      cluster.propose(1, "a");
      assert.equal(cluster.raft(1).commitIndex === 2, committed, `${others} others of ${size}`);
    }
  });

  test("a leader's own copy counts only when it is durable", () => {
    for (const ids of [[1], [1, 2, 3]]) {
      const cluster = new RaftCluster(ids, { asynchronousStorage: true });
      cluster.elect(1);
      cluster.raft(1).propose([newEntry("a")]);
      cluster.work(1);
      for (const message of cluster.takeOut(({ to }) => to === 2)) cluster.deliver(message);
      if (ids.length > 1) {
        cluster.work(2);
        while (cluster.store(2));
        for (const message of cluster.takeOut(({ from }) => from === 2)) cluster.deliver(message);
      }
      assert.equal(cluster.raft(1).commitIndex, 1, "one durable copy of three, or none of one");
      cluster.store(1);
      assert.equal(cluster.raft(1).commitIndex, 2);
    }
  });

  test("with asynchronous storage, only durable entries are applied", () => {
    const cluster = new RaftCluster([1, 2, 3], { asynchronousStorage: true });
    cluster.deliver(append(1, 2, 1, [0, 0], [1, 1], 2));
    cluster.work(2);
    assert.equal(cluster.raft(2).commitIndex, 2);
    assert.equal(cluster.seat(2).applies.length, 0);
    cluster.store(2);
    cluster.work(2);
    assert.equal(cluster.seat(2).applies.length, 1);
  });

  test("an acknowledgement is sent only when the entries are durable", () => {
    const cluster = new RaftCluster([1, 2, 3], { asynchronousStorage: true });
    cluster.deliver(append(1, 2, 1, [0, 0], [1, 1]));
    cluster.work(2);
    assert.deepEqual(answersOf(cluster), []);
    cluster.store(2);
    assert.deepEqual(
      answersOf(cluster).map(({ index }) => index),
      [2],
    );
  });

  test("a follower rejects entries if its log does not match before them", () => {
    for (const previous of [
      [3, 2],
      [2, 1],
    ] as const) {
      const cluster = new RaftCluster([1, 2, 3]);
      logOf(cluster, 2, [1, 2]);
      cluster.deliver(append(1, 2, 3, previous, [3]));
      cluster.work(2);
      assert.deepEqual(
        answersOf(cluster).map(({ rejected }) => rejected),
        [true],
      );
      assert.equal(cluster.raft(2).lastIndex, 2);
    }
  });

  test("all logs of figure 7 converge to the leader's log", () => {
    const leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    const followers = [
      [1, 1, 1, 4, 4, 5, 5, 6, 6],
      [1, 1, 1, 4],
      [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
      [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
      [1, 1, 1, 4, 4, 4, 4],
      [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ];
    for (const follower of followers) {
      const cluster = new RaftCluster([1, 2, 3]);
      logOf(cluster, 1, leader);
      logOf(cluster, 3, leader);
      logOf(cluster, 2, follower);
      cluster.seat(1).storage.hardState = { term: 7, vote: 0, commit: 0 };
      cluster.restart(1);
      cluster.elect(1);
      assert.deepEqual(cluster.log(2), cluster.log(1));
      assert.deepEqual(cluster.appliedBy(2), cluster.appliedBy(1));
    }
  });

  test("the leader skips conflicts by term, not by entry", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    logOf(cluster, 1, [1, ...Array<number>(50).fill(3)]);
    logOf(cluster, 3, [1, ...Array<number>(50).fill(3)]);
    logOf(cluster, 2, [1, ...Array<number>(40).fill(2)]);
    let refusals = 0;
    cluster.lose = (message) => {
      if (message.kind === "appendEntriesResponse" && message.rejected) refusals += 1;
      return false;
    };
    cluster.elect(1);
    assert.deepEqual(cluster.log(2), cluster.log(1));
    assert.ok(refusals <= 3, `${refusals} rejections`);
  });

  test("the follower's hint skips its own later terms", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    logOf(cluster, 1, [1, 3, 3, 3, 3, 3, 3, 3, 7]);
    logOf(cluster, 3, [1, 3, 3, 3, 3, 3, 3, 3, 7]);
    logOf(cluster, 2, [1, 3, 3, 4, 4, 5, 5, 5, 6]);
    cluster.deliver(append(1, 2, 8, [8, 3], [7]));
    cluster.work(2);
    const [answer] = answersOf(cluster);
    assert.deepEqual([answer?.hintIndex, answer?.hintTerm], [3, 3]);
  });

  test("a delayed append does not truncate the log", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    logOf(cluster, 2, [1, 1, 1, 1, 1, 1, 1, 1, 1, 1]);
    cluster.deliver(append(1, 2, 1, [2, 1], [1, 1, 1]));
    cluster.deliver(append(1, 2, 1, [0, 0], []));
    assert.equal(cluster.raft(2).lastIndex, 10);
    cluster.work(2);
    assert.deepEqual(cluster.eventsOf(2, "logTruncated"), []);
  });

  test("an acknowledgement covers only its append, not the unverified rest of the log", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    logOf(cluster, 2, [1, 1, 1, 2, 2, 2]);
    cluster.deliver(append(1, 2, 3, [1, 1], [1], 9));
    cluster.work(2);
    assert.deepEqual(
      answersOf(cluster).map(({ index }) => index),
      [2],
    );
    assert.equal(cluster.raft(2).commitIndex, 2, "the commit index stops there too");
  });

  test("only conflicting entries are truncated", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    logOf(cluster, 2, [1, 1, 2, 2]);
    cluster.deliver(append(1, 2, 3, [1, 1], [1, 3]));
    assert.deepEqual(cluster.eventsOf(2, "logTruncated"), [{ kind: "logTruncated", fromIndex: 3 }]);
    cluster.work(2);
    assert.deepEqual(cluster.log(2), ["1:1/1", "1:1/2", "3:3/3"]);
  });

  test("an outdated rejection does not move `next` below the matching index", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.propose(1, "a", "b", "c");
    const stale = {
      kind: "appendEntriesResponse",
      from: 2,
      to: 1,
      term: 1,
      index: 2,
      rejected: true,
      hintIndex: 0,
      hintTerm: 0,
      damageId: 0,
    } as const;
    cluster.deliver(stale);
    const progress = cluster.raft(1).progress.get(2);
    assert.deepEqual([progress?.match, progress?.next, progress?.state], [4, 5, "replicate"]);
    // A current rejection returns the follower to `probe`, right after the matching index.
    cluster.deliver({ ...stale, index: 9, hintIndex: 50, hintTerm: 1 });
    assert.deepEqual([progress?.match, progress?.next, progress?.state], [4, 5, "probe"]);
  });

  test("acknowledgements of an older term do not count", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.drop("appendEntries");
    cluster.restart(1);
    cluster.elect(1);
    assert.equal(cluster.raft(1).term, 2);
    for (const from of [2, 3]) {
      cluster.deliver({
        kind: "appendEntriesResponse",
        from,
        to: 1,
        term: 1,
        index: 3,
        rejected: false,
        hintIndex: 0,
        hintTerm: 0,
        damageId: 0,
      });
      assert.equal(cluster.raft(1).progress.get(from)?.match, 0);
    }
    assert.equal(cluster.raft(1).commitIndex, 2);
  });

  test("an acknowledgement beyond the leader's log is refused", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    const { kind, reason } = {
      reason: undefined,
      ...cluster.raft(1).step({
        kind: "appendEntriesResponse",
        from: 2,
        to: 1,
        term: 1,
        index: 99,
        rejected: false,
        hintIndex: 0,
        hintTerm: 0,
        damageId: 0,
      }),
    };
    assert.deepEqual([kind, reason], ["refused", "brokenChain"]);
  });

  test("a storage acknowledgement counts only in the term in which its task was created", () => {
    const cluster = new RaftCluster([1, 2, 3], { asynchronousStorage: true });
    cluster.deliver(append(1, 3, 1, [0, 0], [1, 1]));
    cluster.work(3);
    cluster.deliver(append(2, 3, 2, [0, 0], [2]));
    cluster.work(3);
    cluster.deliver(append(1, 3, 3, [0, 0], [1, 1]));
    cluster.work(3);
    cluster.store(3);
    cluster.store(3);
    assert.deepEqual(
      cluster.log(3),
      ["1:1/1", "1:1/2"],
      "storage holds the entry of the second task",
    );
    cluster.store(3);
    assert.deepEqual(cluster.log(3), ["1:1/1", "1:1/2"]);
    assert.equal(cluster.seat(3).storage.lastIndex(), 2);
  });

  test("the next heartbeat carries a commit index that was lost", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.lose = (message) => message.kind === "appendEntries" && message.entries.length === 0;
    cluster.propose(1, "a");
    assert.equal(cluster.raft(2).commitIndex, 1);
    cluster.tick(1);
    cluster.run();
    assert.equal(cluster.raft(2).commitIndex, 2);
  });

  test("a heartbeat's commit index is at most the follower's matching index", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, "a", "b");
    cluster.heal();
    cluster.tick(1);
    cluster.work(1);
    const commits = cluster.messages.map((message) =>
      message.kind === "heartbeat" ? [message.to, message.commit] : [],
    );
    assert.deepEqual(commits, [
      [2, 3],
      [3, 1],
    ]);
  });

  test("a leader that steps down keeps its log; only a conflict truncates it", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.propose(1, "a");
    cluster.raft(1).step({ kind: "heartbeat", from: 2, to: 1, term: 5, commit: 0, readRound: 0 });
    assert.deepEqual(cluster.log(1), ["1:", "1:a"]);
  });

  test("an entry of the core continues the offsets of records that are not durable yet", () => {
    const cluster = new RaftCluster([1], { asynchronousStorage: true });
    cluster.elect(1);
    const raft = cluster.raft(1);
    raft.propose([{ ...newEntry("a"), baseOffset: 7, appendedAt: 5 }]);
    const operation = { kind: "addLearner", member: { replicaId: 2, name: "r2" } } as const;
    raft.proposeConfiguration({ version: 1, transition: "auto", operations: [operation] });
    const entries = raft.entries(raft.lastIndex, raft.lastIndex + 1, Infinity);
    assert.ok(typeof entries !== "string");
    assert.deepEqual(
      entries.map(({ baseOffset, appendedAt }) => [baseOffset, appendedAt]),
      [[8, 5]],
    );
  });

  test("an accepted proposal returns its index and term; without a leader, proposals are refused", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    const proposals = [newEntry("a")];
    assert.deepEqual(cluster.raft(1).propose(proposals), { kind: "refused", reason: "noLeader" });
    cluster.elect(1);
    assert.deepEqual(cluster.raft(1).propose(proposals), { kind: "appended", index: 2, term: 1 });
    assert.deepEqual(cluster.raft(2).propose(proposals), { kind: "forwarded", to: 1 });
    cluster.run();
    assert.deepEqual(cluster.appliedBy(3), ["1:", "1:a", "1:a"]);
    cluster.restart(2, { forwardProposals: false });
    cluster.tick(1);
    cluster.run();
    assert.deepEqual(cluster.raft(2).propose(proposals), {
      kind: "refused",
      reason: "forwardingDisabled",
    });
    cluster.raft(3).campaign();
    assert.deepEqual(cluster.raft(3).propose(proposals), { kind: "refused", reason: "noLeader" });
  });
});

describe("committing entries of earlier terms (5.4.2)", () => {
  describe("figure 8: only entries of the leader's own term are committed by counting replicas", () => {
    /**
     * (c) S1 leads again, in term 4. Its entry of term 2 is on S1, S2 and S3. S5 has an entry of
     * term 3.
     */
    function figure8(): RaftCluster {
      const cluster = new RaftCluster([1, 2, 3, 4, 5]);
      for (const [id, terms] of [
        [1, [1, 2]],
        [2, [1, 2]],
        [3, [1]],
        [4, [1]],
        [5, [1, 3]],
      ] as const) {
        logOf(cluster, id, terms);
        cluster.seat(id).storage.hardState = { term: 3, vote: 5, commit: 0 };
        cluster.restart(id);
      }
      cluster.lose = ({ kind }) => kind === "appendEntries";
      cluster.elect(1);
      assert.equal(cluster.raft(1).term, 4);
      cluster.deliver(append(1, 3, 4, [1, 1], [2]));
      cluster.run();
      return cluster;
    }

    const acknowledge = (cluster: RaftCluster, index: number): void => {
      for (const from of [2, 3]) {
        cluster.deliver({
          kind: "appendEntriesResponse",
          from,
          to: 1,
          term: 4,
          index,
          rejected: false,
          hintIndex: 0,
          hintTerm: 0,
          damageId: 0,
        });
      }
    };

    test("(d) an old entry on three of five replicas is not committed: S5 may still replace it", () => {
      const cluster = figure8();
      acknowledge(cluster, 2);
      assert.equal(cluster.raft(1).commitIndex, 0);
      cluster.run();
      cluster.crash(1);
      cluster.heal();
      cluster.elect(5);
      assert.deepEqual(cluster.appliedBy(2), ["1:1/1", "3:3/2", "5:"]);
    });

    test("(e) with a later entry of the leader's own term, it is committed: S5 cannot win", () => {
      const cluster = figure8();
      cluster.heal();
      cluster.isolate(4, 5);
      cluster.tick(1);
      cluster.run();
      assert.equal(cluster.raft(1).commitIndex, 3);
      cluster.crash(1);
      cluster.heal();
      cluster.raft(5).campaign();
      cluster.run();
      assert.notEqual(cluster.raft(5).role, "leader");
    });
  });

  test("the first entry of a new leader commits all earlier entries", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    logOf(cluster, 1, [1, 1]);
    logOf(cluster, 2, [1, 1]);
    assert.equal(cluster.raft(1).commitIndex, 0);
    cluster.elect(1);
    assert.deepEqual(cluster.appliedBy(3), ["1:1/1", "1:1/2", "2:"]);
  });

  test("a replica that acknowledged a committed entry does not vote for a candidate without it", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, "a");
    cluster.heal();
    cluster.lose = ({ from, to }) => from === 1 || to === 1;
    cluster.raft(3).campaign();
    cluster.run();
    assert.equal(cluster.leader === 3, false, "its log lacks a committed entry");
  });
});
