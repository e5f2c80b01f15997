/** Leaders, votes and terms (paper 5.1, 5.2, 5.4.1; thesis 4.2.3, 9.6). */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { RaftCluster, votersOf } from "../testing/cluster.ts";
import { noopOf, newEntry } from "../testing/entries.ts";

describe("terms (5.1)", () => {
  for (const role of ["follower", "candidate", "leader"] as const) {
    test(`a ${role} that receives a newer term becomes follower in it`, () => {
      const cluster = new RaftCluster([1, 2, 3]);
      if (role === "candidate") cluster.raft(1).campaign();
      if (role === "leader") cluster.elect(1);
      const term = 7;
      const commit = 0;
      cluster.raft(1).step({ kind: "heartbeat", from: 2, to: 1, term, commit, readRound: 0 });
      const { role: now, leader, term: heard } = cluster.raft(1);
      assert.deepEqual([now, leader, heard], ["follower", 2, 7]);
    });
  }

  test("a request with an older term does not change the leader", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.elect(2);
    const before = cluster.raft(3).leader;
    cluster.deliver({ kind: "heartbeat", from: 1, to: 3, term: 1, commit: 0, readRound: 0 });
    assert.equal(cluster.raft(3).leader, before);
  });
});

describe("elections (5.2)", () => {
  test("a replica starts as follower", () => {
    assert.equal(new RaftCluster([1, 2, 3]).raft(1).role, "follower");
  });

  test("a follower without a leader campaigns, votes for itself, and asks all others", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.tick(1, 20);
    cluster.work(1);
    assert.deepEqual([cluster.raft(1).term, cluster.raft(1).vote], [1, 1]);
    assert.equal(cluster.raft(1).role, "candidate");
    assert.deepEqual(
      cluster.messages.map(({ kind, to }) => [kind, to]),
      [
        ["requestVote", 2],
        ["requestVote", 3],
      ],
    );
  });

  test("a leader sends a heartbeat every `heartbeatTicks`", () => {
    const cluster = new RaftCluster([1, 2, 3], { heartbeatTicks: 2 });
    cluster.elect(1);
    cluster.tick(1, 4);
    cluster.work(1);
    const to = cluster.messages.filter(({ kind }) => kind === "heartbeat").map((sent) => sent.to);
    assert.deepEqual(to, [2, 3, 2, 3]);
  });

  test("election timeouts are random, between one and two times the configured value", () => {
    const seen = new Set<number>();
    const cluster = new RaftCluster([1, 2, 3]);
    for (let round = 0; round < 200; round++) {
      cluster.raft(2).step({
        kind: "heartbeat",
        from: 1,
        to: 2,
        term: round + 1,
        commit: 0,
        readRound: 0,
      });
      let ticks = 0;
      for (; cluster.raft(2).role === "follower" && ticks < 30; ticks++) cluster.tick(2);
      seen.add(ticks);
      cluster.messages = [];
    }
    assert.deepEqual(
      [...seen].sort((a, b) => a - b),
      [10, 11, 12, 13, 14, 15, 16, 17, 18, 19],
    );
  });

  for (const [voters, granted, wins] of [
    [1, 0, true],
    [2, 0, false],
    [2, 1, true],
    [3, 0, false],
    [3, 1, true],
    [4, 1, false],
    [4, 2, true],
    [5, 1, false],
    [5, 2, true],
    [6, 2, false],
    [6, 3, true],
  ] as const) {
    test(`with ${voters} voters, ${granted} votes from others ${wins ? "win" : "do not win"}`, () => {
      const ids = Array.from({ length: voters }, (_, at) => at + 1);
      const cluster = new RaftCluster(ids);
      cluster.lose = ({ kind, to }) => kind === "requestVote" && to > granted + 1;
      cluster.raft(1).campaign();
      cluster.run();
      assert.equal(cluster.raft(1).role === "leader", wins);
    });
  }

  test("a candidate rejected by a majority becomes follower", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.raft(1).campaign();
    cluster.work(1);
    cluster.messages = [];
    for (const from of [2, 3]) {
      cluster.deliver({ kind: "requestVoteResponse", from, to: 1, term: 1, rejected: true });
    }
    assert.equal(cluster.raft(1).role, "follower");
  });

  test("a candidate follows a leader of its term that sends an append, a heartbeat or a snapshot", () => {
    for (const kind of ["append", "heartbeat", "snapshot"]) {
      const cluster = new RaftCluster([1, 2, 3]);
      cluster.raft(1).campaign();
      const head = { from: 2, to: 1, term: 1 } as const;
      if (kind === "append") {
        cluster.deliver({
          kind: "appendEntries",
          ...head,
          previousIndex: 0,
          previousTerm: 0,
          entries: [],
          commit: 0,
          damageId: 0,
          repairIndex: 0,
        });
      } else if (kind === "heartbeat") {
        cluster.deliver({ kind: "heartbeat", ...head, commit: 0, readRound: 0 });
      } else {
        const configuration = votersOf(1, 2, 3);
        const snapshot = { index: 5, term: 1, configuration, data: "" };
        cluster.deliver({ kind: "installSnapshot", ...head, snapshot });
        assert.equal(cluster.raft(1).lastIndex, 5);
      }
      assert.deepEqual([cluster.raft(1).role, cluster.raft(1).leader], ["follower", 2], kind);
    }
  });

  test("a split vote is resolved in a later term", () => {
    const cluster = new RaftCluster([1, 2]);
    cluster.raft(1).campaign();
    cluster.raft(2).campaign();
    cluster.run();
    assert.equal(cluster.leader, 0);
    cluster.pass(40);
    assert.notEqual(cluster.leader, 0);
  });
});

describe("one vote a term (5.2, thesis 3.8)", () => {
  const ask = (from: number, term: number, lastIndex = 0, lastTerm = 0) =>
    ({ kind: "requestVote", from, to: 3, term, lastIndex, lastTerm, transfer: false }) as const;
  const answers = (cluster: RaftCluster): [number, boolean][] =>
    cluster.messages.flatMap((message) =>
      message.kind === "requestVoteResponse" ? [[message.to, message.rejected]] : [],
    );

  test("the first candidate gets the vote; a repeated request from it is granted again", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    for (const from of [1, 2, 1]) cluster.deliver(ask(from, 5));
    cluster.work(3);
    assert.deepEqual(answers(cluster), [
      [1, false],
      [2, true],
      [1, false],
    ]);
  });

  test("the response is sent when the vote is durable, and the vote survives a crash", () => {
    const cluster = new RaftCluster([1, 2, 3], { asynchronousStorage: true });
    cluster.deliver(ask(1, 5));
    cluster.work(3);
    assert.deepEqual(answers(cluster), [], "no response before the vote is durable");
    cluster.crash(3);
    cluster.restart(3);
    cluster.deliver(ask(2, 5));
    cluster.work(3);
    cluster.store(3);
    assert.deepEqual(answers(cluster), [[2, false]], "a vote that was not durable is forgotten");
    cluster.restart(3);
    cluster.deliver(ask(1, 5));
    cluster.work(3);
    cluster.store(3);
    assert.deepEqual(answers(cluster).at(-1), [1, true], "a vote that was sent is kept");
    assert.deepEqual(cluster.seat(3).storage.hardState, { term: 5, vote: 2, commit: 0 });
  });

  test("a vote needs an fsync even if its term was already durable", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.deliver({ kind: "requestVoteResponse", from: 1, to: 3, term: 5, rejected: true });
    cluster.work(3);
    cluster.deliver(ask(2, 5));
    const { hardState, mustSync } = cluster.raft(3).ready();
    assert.deepEqual([hardState?.vote, mustSync], [2, true]);
  });

  test("a candidate requests votes only when its own vote and its log are durable", () => {
    const cluster = new RaftCluster([1, 2, 3], { asynchronousStorage: true });
    cluster.raft(1).campaign();
    cluster.work(1);
    const asked = (): number[] => cluster.takeOut(() => true).map(({ to }) => to);
    assert.deepEqual(asked(), [], "a crash would return it to term 0");
    cluster.store(1);
    assert.deepEqual(asked(), [2, 3]);
  });

  test("stepping down within a term keeps the vote", () => {
    const cluster = new RaftCluster([1, 2, 3], { checkQuorum: true });
    cluster.elect(1);
    cluster.isolate(1);
    cluster.tick(1, 20);
    assert.equal(cluster.raft(1).role, "follower");
    assert.deepEqual([cluster.raft(1).term, cluster.raft(1).vote], [1, 1]);
  });

  test("a granted pre-vote does not count as a vote", () => {
    const cluster = new RaftCluster([1, 2, 3], { preVote: true });
    cluster.raft(1).campaign();
    cluster.work(1);
    cluster.takeOut(() => true);
    const granted = { kind: "requestPreVoteResponse", to: 1, rejected: false, term: 1 } as const;
    cluster.deliver({ ...granted, from: 2 });
    cluster.work(1);
    assert.equal(cluster.raft(1).role, "candidate");
    cluster.deliver({ ...granted, from: 3 });
    cluster.deliver({ ...granted, from: 2 });
    assert.equal(cluster.raft(1).role, "candidate");
  });

  test("a pre-vote granted for another term does not count", () => {
    const cluster = new RaftCluster([1, 2, 3], { preVote: true });
    cluster.raft(1).campaign();
    cluster.work(1);
    const granted = { kind: "requestPreVoteResponse", to: 1, rejected: false, from: 2 } as const;
    cluster.deliver({ ...granted, term: 9 });
    assert.equal(cluster.raft(1).role, "preCandidate");
  });

  test("a pre-vote changes neither term nor vote", () => {
    const cluster = new RaftCluster([1, 2, 3], { preVote: true });
    cluster.deliver(ask(1, 5));
    cluster.work(3);
    cluster.raft(3).campaign();
    cluster.work(3);
    cluster.restart(3);
    cluster.deliver(ask(2, 5));
    cluster.work(3);
    assert.deepEqual(answers(cluster).at(-1), [2, true]);
  });

  test("a second campaign replaces the first; delayed responses to the first do not count", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.raft(1).campaign();
    cluster.work(1);
    cluster.raft(1).campaign();
    cluster.work(1);
    assert.equal(cluster.raft(1).term, 2);
    cluster.deliver({ kind: "requestVoteResponse", from: 2, to: 1, term: 1, rejected: false });
    assert.equal(cluster.raft(1).role, "candidate");
  });

  test("a vote response with a newer term makes the candidate step down", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.raft(1).campaign();
    cluster.work(1);
    cluster.deliver({ kind: "requestVoteResponse", from: 2, to: 1, term: 9, rejected: false });
    assert.deepEqual([cluster.raft(1).role, cluster.raft(1).term], ["follower", 9]);
  });

  test("a voter rejects a candidate with a lower last term, or with the same last term and a shorter log (5.4.1)", () => {
    for (const [lastIndex, lastTerm, granted] of [
      [2, 2, true],
      [9, 2, true],
      [1, 3, true],
      [1, 2, false],
      [9, 1, false],
    ] as const) {
      const cluster = new RaftCluster([1, 2, 3]);
      const storage = cluster.seat(3).storage;
      storage.append([noopOf(1, 1), noopOf(2, 2)]);
      storage.hardState = { term: 2, vote: 0, commit: 0 };
      cluster.restart(3);
      cluster.deliver(ask(1, 5, lastIndex, lastTerm));
      cluster.work(3);
      assert.deepEqual(answers(cluster), [[1, !granted]], `${lastTerm}/${lastIndex}`);
    }
  });
});

describe("disruptive replicas (thesis 4.2.3, 9.6)", () => {
  const options = { preVote: true, checkQuorum: true };

  test("with pre-vote, a replica returns from a partition without a newer term", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.pass(500);
    assert.equal(cluster.raft(3).term, 1);
    cluster.heal();
    cluster.pass(30);
    assert.deepEqual([cluster.leader, cluster.raft(1).term, cluster.raft(3).leader], [1, 1, 1]);
  });

  test("without pre-vote, its vote requests are ignored while a leader is active", () => {
    const cluster = new RaftCluster([1, 2, 3], { checkQuorum: true });
    cluster.elect(1);
    cluster.pass(2);
    cluster.deliver({
      kind: "requestVote",
      from: 3,
      to: 2,
      term: 50,
      lastIndex: 9,
      lastTerm: 9,
      transfer: false,
    });
    assert.equal(cluster.raft(2).term, 1);
  });

  test("a leader that stepped down gets pre-votes from followers that have cleared their leader", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.tick(1, 20);
    cluster.run();
    for (const id of [1, 2, 3]) cluster.raft(id).setElectionTimeout(100);
    cluster.tick(2, 10);
    cluster.tick(3, 10);
    assert.equal(cluster.raft(2).leader, 1, "the followers still have leader 1");
    cluster.heal();
    cluster.elect(1);
  });

  test("a follower that grants pre-votes still campaigns itself", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    for (let at = 0; at < 20; at++) {
      cluster.deliver({
        kind: "requestPreVote",
        from: 3,
        to: 2,
        term: 1,
        lastIndex: 0,
        lastTerm: 0,
      });
      cluster.tick(2);
    }
    assert.equal(cluster.raft(2).role, "preCandidate");
  });

  test("a pre-candidate with an older term adopts the term of a rejection", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.deliver({ kind: "heartbeat", from: 1, to: 2, term: 6, commit: 0, readRound: 0 });
    cluster.tick(2, 10);
    cluster.raft(3).campaign();
    cluster.lose = ({ from, to }) => from === 1 || to === 1;
    cluster.run();
    assert.equal(cluster.raft(3).term, 6);
    cluster.elect(3);
  });

  test("an outdated leader learns the newer term from the response to its heartbeat", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.elect(1);
    cluster.isolate(1);
    cluster.tick(2, 10);
    cluster.tick(3, 10);
    cluster.elect(2);
    cluster.heal();
    cluster.tick(1);
    cluster.run();
    assert.deepEqual([cluster.raft(1).role, cluster.raft(1).term], ["follower", 2]);
  });

  test("a leader stays if one link between its two followers is down", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.elect(2);
    cluster.lose = ({ from, to }) => from + to === 4 && from !== 2;
    cluster.pass(200);
    assert.deepEqual([cluster.leader, cluster.raft(2).term], [2, 1]);
  });

  test("a leader that loses its majority is replaced", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.elect(1);
    cluster.lose = ({ from }) => from === 1;
    cluster.pass(100);
    assert.notEqual(cluster.leader, 1);
    assert.equal(cluster.raft(1).role === "leader", false);
  });

  test("a leader whose storage does not respond steps down and does not campaign", () => {
    const cluster = new RaftCluster([1, 2, 3], {
      ...options,
      asynchronousStorage: true,
      storageTimeoutTicks: 20,
    });
    cluster.elect(1);
    cluster.raft(1).propose([newEntry("a")]);
    const alive = (): void => {
      cluster.tick(1);
      cluster.work(1);
      for (const message of cluster.takeOut(({ to }) => to !== 1)) cluster.deliver(message);
      for (const id of [2, 3]) {
        cluster.work(id);
        while (cluster.store(id));
      }
      for (const message of cluster.takeOut(({ to }) => to === 1)) cluster.deliver(message);
    };
    for (let at = 0; at < 19; at++) alive();
    assert.equal(cluster.raft(1).role, "leader");
    for (let at = 0; at < 3; at++) alive();
    assert.equal(cluster.raft(1).role, "follower");
    assert.equal(cluster.eventsOf(1, "storageStalled").length, 1);
    cluster.raft(1).campaign();
    assert.equal(cluster.raft(1).role, "follower");
    cluster.pass(1);
    cluster.raft(1).campaign();
    assert.equal(cluster.raft(1).role, "preCandidate", "storage responds again");
  });

  test("a learner answers vote requests", () => {
    const cluster = new RaftCluster([1, 2]);
    cluster.add(3, { ...votersOf(1, 2), learners: [{ replicaId: 3, name: "r3" }] });
    cluster.deliver({
      kind: "requestVote",
      from: 1,
      to: 3,
      term: 1,
      lastIndex: 0,
      lastTerm: 0,
      transfer: false,
    });
    cluster.work(3);
    assert.deepEqual(
      cluster.messages.map((message) => message.kind === "requestVoteResponse" && message.rejected),
      [false],
    );
    cluster.raft(3).campaign();
    assert.equal(cluster.raft(3).role, "follower", "a learner does not campaign");
  });

  test("learners do not count for the leader's quorum check", () => {
    const cluster = new RaftCluster([1, 2, 3], options);
    cluster.elect(1);
    cluster.add(4);
    cluster.add(5);
    cluster.change(1, "l4");
    cluster.change(1, "l5");
    cluster.isolate(2, 3);
    cluster.pass(25);
    assert.equal(cluster.raft(1).role, "follower");
    assert.ok(cluster.eventsOf(1, "quorumLost").length > 0);
  });

  test("a replica outside the configuration, or without one, never campaigns", () => {
    const cluster = new RaftCluster([1, 2]);
    cluster.add(9);
    cluster.tick(9, 100);
    cluster.raft(9).campaign();
    assert.equal(cluster.raft(9).role, "follower");
    assert.equal(cluster.eventsOf(9, "cannotCampaign").length, 1);
  });
});
