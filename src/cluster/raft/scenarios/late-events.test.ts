/** Delayed, repeated and reordered events from leaders, storage and readers. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import fc from "fast-check";

import type { AppendEntries, Entry, InstallSnapshot } from "../index.ts";
import { RaftCluster, member, votersOf } from "../testing/cluster.ts";
import { entryOf } from "../testing/entries.ts";

function entry(index: number, term: number): Entry {
  return entryOf(term, index, `${term}/${index}`);
}

/** Appends entries of these terms to replica 3, after the entry `previous`. */
function append(
  from: number,
  term: number,
  previous: readonly [index: number, term: number],
  terms: readonly number[],
  commit: number,
): AppendEntries {
  const [previousIndex, previousTerm] = previous;
  const entries = terms.map((each, at) => entry(previousIndex + 1 + at, each));
  const position = { previousIndex, previousTerm, entries, commit, damageId: 0, repairIndex: 0 };
  return { kind: "appendEntries", from, to: 3, term, ...position };
}

function snapshot(index: number, term: number): InstallSnapshot {
  const configuration = votersOf(1, 2, 3);
  const marker = { index, term, configuration, data: `up to ${index}` };
  return { kind: "installSnapshot", from: 1, to: 3, term, snapshot: marker };
}

describe("appends of two leaders to one follower", () => {
  // Replica 1 led term 2 and committed up to 4. Replica 2 leads term 3 and has a different entry at
  // 5.
  const CATCH_UPS: readonly AppendEntries[] = [
    append(1, 2, [0, 0], [2, 2], 0),
    append(1, 2, [2, 2], [2, 2], 4),
    append(1, 2, [4, 2], [2, 2], 4),
    append(2, 3, [1, 2], [2, 2], 4),
    append(2, 3, [3, 2], [2, 3], 4),
    append(2, 3, [5, 3], [3], 6),
  ];

  test("never truncate committed entries, in any order and with repetitions", () => {
    const order = fc.shuffledSubarray([...CATCH_UPS, ...CATCH_UPS], { minLength: 4 });
    fc.assert(
      fc.property(order, (messages) => {
        const cluster = new RaftCluster([1, 2, 3]);
        const raft = cluster.raft(3);
        let committed: (number | undefined)[] = [];
        for (const message of messages) {
          cluster.deliver(message);
          while (raft.hasReady()) cluster.work(3);
          const now = Array.from({ length: raft.commitIndex }, (_, at) => raft.termAt(at + 1));
          assert.deepEqual(now.slice(0, committed.length), committed);
          committed = now;
        }
      }),
      { numRuns: 300 },
    );
  });

  test("do not change the replica's own term through the terms of old entries", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    const raft = cluster.raft(3);
    const terms = (message: AppendEntries): readonly [number, number] => {
      cluster.deliver(message);
      while (raft.hasReady()) cluster.work(3);
      return [raft.term, raft.lastIndex];
    };
    assert.deepEqual(terms(append(1, 5, [0, 0], [1, 2], 0)), [5, 2]);
    assert.deepEqual(
      terms(append(1, 5, [4, 2], [3], 0)),
      [5, 2],
      "the previous entry does not match",
    );
    assert.deepEqual(terms(append(1, 5, [2, 1], [3], 0)), [5, 2], "nor does this one");
    assert.deepEqual(terms(append(1, 5, [2, 2], [3, 4], 0)), [5, 4]);
  });
});

describe("a snapshot", () => {
  test("that arrives while entries are being applied is installed, and the applied index does not decrease", () => {
    const cluster = new RaftCluster([1, 2, 3], { asynchronousStorage: true });
    const raft = cluster.raft(3);
    const seat = cluster.seat(3);
    cluster.deliver(append(1, 1, [0, 0], [1, 1, 1], 3));
    cluster.work(3);
    cluster.store(3);
    cluster.work(3);
    assert.equal(seat.applies.length, 1, "entries were returned, but not applied yet");
    cluster.deliver(snapshot(9, 1));
    cluster.work(3);
    assert.equal(cluster.store(3), true, "the snapshot is stored");
    assert.equal(raft.appliedIndex, 9);
    assert.equal(cluster.store(3), true, "the application of the entries is confirmed afterwards");
    assert.deepEqual([raft.appliedIndex, raft.commitIndex, raft.lastIndex], [9, 9, 9]);
    cluster.deliver(append(1, 1, [9, 1], [1], 10));
    cluster.run();
    assert.equal(raft.appliedIndex, 10);
  });

  test("of a joint configuration restores both halves: an election needs both majorities", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    const configuration = {
      ...votersOf(1, 2, 3),
      votersOutgoing: [3, 4, 5].map(member),
      autoLeave: true,
    };
    const { snapshot: marker, ...envelope } = snapshot(9, 1);
    cluster.deliver({ ...envelope, snapshot: { ...marker, configuration } });
    while (cluster.raft(3).hasReady()) cluster.work(3);
    assert.deepEqual(cluster.raft(3).configuration, configuration);
    cluster.messages = [];
    cluster.raft(3).campaign();
    while (cluster.raft(3).hasReady()) cluster.work(3);
    const asked = cluster.messages.filter(({ kind }) => kind === "requestVote");
    assert.deepEqual(
      asked.map(({ to }) => to),
      [1, 2, 4, 5],
    );
    const grant = (from: number): void => {
      const { term } = cluster.raft(3);
      cluster.deliver({ kind: "requestVoteResponse", from, to: 3, term, rejected: false });
    };
    grant(1);
    assert.equal(cluster.raft(3).role, "candidate", "a majority of the new half is not enough");
    grant(4);
    assert.equal(cluster.raft(3).role, "leader");
  });

  test("is sent if the follower's log has a gap after lost entries", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(1);
    cluster.isolate(3);
    cluster.propose(1, "a", "b", "c", "d");
    cluster.compact(1, 3);
    // The leader assumes that the follower holds the first three entries, but they are lost.
    cluster.heal();
    const { term } = cluster.raft(1);
    cluster.deliver(append(1, term, [4, term], [term], 0));
    assert.equal(cluster.raft(3).lastIndex, 1);
    cluster.work(3);
    const refusals = cluster.messages.filter((message) => {
      return message.kind === "appendEntriesResponse" && message.rejected;
    });
    assert.equal(refusals.length, 1);
    cluster.pass(3);
    assert.equal(cluster.raft(3).lastIndex, cluster.raft(1).lastIndex);
    assert.equal(cluster.seat(3).storage.firstIndex(), 4, "restored by a snapshot");
  });
});

test("a read index does not advance the commit index of a follower whose log may differ", () => {
  const cluster = new RaftCluster([1, 2, 3]);
  cluster.elect(1);
  const raft = cluster.raft(3);
  cluster.isolate(3);
  cluster.propose(1, "a", "b");
  cluster.heal();
  const { commitIndex, term } = raft;
  const asked = raft.readIndex();
  assert.ok(asked.kind === "started");
  const { readId } = asked;
  cluster.deliver({ kind: "readIndexResponse", from: 1, to: 3, term, readId, index: 3 });
  assert.equal(raft.commitIndex, commitIndex);
  cluster.work(3);
  assert.deepEqual(
    cluster.seat(3).reads,
    [{ readId, index: 3 }],
    "the read waits until the entry is applied",
  );
});
