/** Invalid messages from other replicas. */
import assert from "node:assert/strict";
import { describe, test } from "node:test";

import { ENTRY_TYPE } from "#base";
import type { Entry, Message } from "../index.ts";
import { RaftCluster, votersOf } from "../testing/cluster.ts";
import { entryOf } from "../testing/entries.ts";

const head = { from: 2, to: 1, term: 3 } as const;
const append = {
  kind: "appendEntries",
  ...head,
  previousIndex: 0,
  previousTerm: 0,
  entries: [] as Entry[],
  commit: 0,
  damageId: 0,
  repairIndex: 0,
} as const;
const heartbeat = { kind: "heartbeat", ...head, commit: 0, readRound: 0 } as const;
const entry = entryOf(1, 1, "a");
const change = { version: 2, transition: "auto", operations: [] } as const;
/** A configuration entry with this JSON as its payload. */
const configuration = (value: unknown) => ({
  ...entryOf(1, 1, JSON.stringify(value)),
  type: ENTRY_TYPE.configuration,
});
const snapshot = { index: 5, term: 1, configuration: votersOf(1, 2, 3), data: "" };
const vote = { kind: "requestVote", ...head, lastIndex: 1, lastTerm: 1, transfer: false } as const;

const BAD: Readonly<Record<string, readonly [unknown, string]>> = {
  "an unknown kind": [{ kind: "gossip", ...head }, "malformed"],
  "a kind that is a property of every object": [{ kind: "toString", ...head }, "malformed"],
  "from replica 0": [{ ...heartbeat, from: 0 }, "malformed"],
  "from this replica": [{ ...heartbeat, from: 1 }, "malformed"],
  "to another replica": [{ ...heartbeat, to: 3 }, "malformed"],
  "without a term": [{ ...heartbeat, term: 0 }, "malformed"],
  "a proposal with a term": [{ kind: "propose", ...head, entries: [entry] }, "malformed"],
  "a term beyond 2^53": [{ ...heartbeat, term: 2 ** 53 }, "malformed"],
  "a term below 0": [{ ...heartbeat, term: -1 }, "malformed"],
  "a term far ahead": [{ ...heartbeat, term: 2 ** 40 }, "termTooFar"],
  "an index beyond 2^53": [{ ...append, previousIndex: 2 ** 53, previousTerm: 1 }, "malformed"],
  "an index with a fraction": [{ ...heartbeat, commit: 1.5 }, "malformed"],
  "an index as text": [{ ...heartbeat, commit: "1" }, "malformed"],
  "a commit index beyond the log": [{ ...heartbeat, commit: 9 }, "commitBeyondLog"],
  "entries that are not a list": [{ ...append, entries: "x" }, "malformed"],
  "an entry at the wrong index": [{ ...append, entries: [{ ...entry, index: 2 }] }, "brokenChain"],
  "entries with a gap": [{ ...append, entries: [entry, { ...entry, index: 3 }] }, "brokenChain"],
  "decreasing terms": [
    {
      ...append,
      entries: [
        { ...entry, term: 2 },
        { ...entry, index: 2 },
      ],
    },
    "brokenChain",
  ],
  "an entry of a future term": [{ ...append, entries: [{ ...entry, term: 4 }] }, "brokenChain"],
  "a previous index without a term": [{ ...append, previousIndex: 4 }, "brokenChain"],
  "a previous term without an index": [{ ...append, previousTerm: 2 }, "brokenChain"],
  "an entry without an index": [{ ...append, entries: [{ ...entry, index: 0 }] }, "malformed"],
  "an entry whose payload is not bytes": [
    { ...append, entries: [{ ...entry, payload: "a" }] },
    "malformed",
  ],
  "an entry of an unknown type": [{ ...append, entries: [{ ...entry, type: 99 }] }, "malformed"],
  "an empty configuration change": [
    { ...append, entries: [configuration({})] },
    "badConfiguration",
  ],
  "a fence": [{ ...append, entries: [{ ...entry, type: ENTRY_TYPE.fence }] }, "malformed"],
  "a skip": [{ ...append, entries: [{ ...entry, type: ENTRY_TYPE.skip }] }, "malformed"],
  "a change with an unknown operation": [
    {
      ...append,
      entries: [
        configuration({
          change: { ...change, operations: [{ kind: "x", member: { replicaId: 1, name: "" } }] },
        }),
      ],
    },
    "badConfiguration",
  ],
  "a configuration change without voters": [
    {
      ...append,
      entries: [configuration({ ...votersOf(), change })],
    },
    "badConfiguration",
  ],
  "a snapshot at index 0": [
    { kind: "installSnapshot", ...head, snapshot: { ...snapshot, index: 0 } },
    "brokenChain",
  ],
  "a snapshot of a future term": [
    { kind: "installSnapshot", ...head, snapshot: { ...snapshot, term: 9 } },
    "brokenChain",
  ],
  "a snapshot without numbers": [
    { kind: "installSnapshot", ...head, snapshot: { ...snapshot, index: NaN } },
    "malformed",
  ],
  "a snapshot with only learners": [
    {
      kind: "installSnapshot",
      ...head,
      snapshot: { ...snapshot, configuration: { ...votersOf(), learners: votersOf(2).voters } },
    },
    "badConfiguration",
  ],
  "a snapshot without lists": [
    {
      kind: "installSnapshot",
      ...head,
      snapshot: { ...snapshot, configuration: { ...votersOf(1), learners: 1 } },
    },
    "badConfiguration",
  ],
  "a snapshot with one replica in two roles": [
    {
      kind: "installSnapshot",
      ...head,
      snapshot: {
        ...snapshot,
        configuration: { ...votersOf(1, 2), learners: votersOf(2).voters },
      },
    },
    "badConfiguration",
  ],
  "a vote request without a transfer flag": [{ ...vote, transfer: 1 }, "malformed"],
  "a vote response without a rejected flag": [
    { kind: "requestVoteResponse", ...head, rejected: 0 },
    "malformed",
  ],
  "a pre-vote response without a rejected flag": [
    { kind: "requestPreVoteResponse", ...head },
    "malformed",
  ],
  "an append response without a rejected flag": [
    { kind: "appendEntriesResponse", ...head, index: 1 },
    "malformed",
  ],
  "no proposals": [{ kind: "propose", ...head, term: 0, entries: [] }, "malformed"],
  "a proposed no-op entry": [
    { kind: "propose", ...head, term: 0, entries: [{ ...entry, type: ENTRY_TYPE.noop }] },
    "malformed",
  ],
  "a proposal whose payload is not bytes": [
    { kind: "propose", ...head, term: 0, entries: [{ ...entry, payload: undefined }] },
    "malformed",
  ],
  "a response from a non-member": [
    { kind: "heartbeatResponse", ...head, from: 9, readRound: 0, damageId: 0 },
    "unknownPeer",
  ],
};

describe("invalid messages are refused, reported, and change nothing", () => {
  for (const [name, [message, reason]] of Object.entries(BAD)) {
    test(name, () => {
      const cluster = new RaftCluster([1, 2, 3]);
      const result = cluster.raft(1).step(message as Message);
      assert.deepEqual(result, { kind: "refused", reason });
      assert.equal(cluster.eventsOf(1, "refused").length, 1);
      if (reason !== "commitBeyondLog") assert.equal(cluster.raft(1).hasReady(), false);
      assert.equal(cluster.raft(1).lastIndex, 0);
    });
  }

  test("entries that conflict with committed ones are not appended", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    cluster.elect(2);
    cluster.propose(2, "a");
    const entries = [{ ...entry, index: 2, term: 2 }];
    cluster.raft(1).step({ ...append, previousIndex: 1, previousTerm: 1, entries, commit: 2 });
    assert.deepEqual(cluster.log(1), ["1:", "1:a"]);
    assert.equal(cluster.raft(1).divergedIndex, 2);
  });

  const CONTRADICTIONS = {
    "an earlier entry with a higher term": [{ entries: [{ ...entry, term: 2 }] }, 1],
    "the leader's term before the entries": [{ previousIndex: 1, previousTerm: 3 }, 1],
    "the leader's term at the last committed entry": [{ previousIndex: 2, previousTerm: 3 }, 2],
    "a possibly assumed term before the entries": [{ previousIndex: 1, previousTerm: 2 }, 0],
    "a possibly assumed term at the last committed entry": [
      { previousIndex: 2, previousTerm: 2 },
      0,
    ],
    "a repeated append": [{ entries: [entry] }, 0],
    "a probe beyond the committed entries": [{ previousIndex: 3, previousTerm: 2 }, 0],
  } as const;
  for (const [what, [fields, index]] of Object.entries(CONTRADICTIONS)) {
    test(`${what} ${index > 0 ? "shows" : "does not show"} that the logs have diverged`, () => {
      const cluster = new RaftCluster([1, 2, 3]);
      cluster.elect(2);
      cluster.propose(2, "a");
      const raft = cluster.raft(1);
      const { kind } = raft.step({ ...append, ...fields });
      assert.deepEqual([kind, raft.divergedIndex], [index > 0 ? "refused" : "accepted", index]);
      const installed = raft.step({ kind: "installSnapshot", ...head, snapshot });
      assert.deepEqual([installed.kind, raft.lastIndex], [kind, index > 0 ? 2 : 5]);
    });
  }

  for (const isDiverged of [false, true]) {
    const follower = () => {
      const raft = new RaftCluster([1, 2, 3]).raft(1);
      raft.step({ ...append, entries: [entry, entryOf(1, 2, "b")], commit: 1 });
      if (isDiverged) raft.markDiverged(1);
      return raft;
    };
    const subject = isDiverged ? "a diverged follower does not" : "a healthy follower does";

    test(`${subject} commit on a heartbeat`, () => {
      const raft = follower();
      raft.step({ ...heartbeat, commit: 2 });
      assert.equal(raft.commitIndex, isDiverged ? 1 : 2);
    });

    test(`${subject} vote`, () => {
      const raft = follower();
      raft.step({ ...vote, term: 4, lastIndex: 9, lastTerm: 3, transfer: true });
      assert.equal(raft.ready().hardState?.vote, isDiverged ? 0 : 2);
    });
  }

  test("messages for leaders are refused by followers, and messages from leaders by the leader", () => {
    const cluster = new RaftCluster([1, 2, 3]);
    const asks: Message[] = [
      { kind: "propose", ...head, term: 0, entries: [entry] },
      { kind: "readIndex", ...head, term: 0, readId: 1 },
      { kind: "transferLeadership", ...head, term: 1, target: 2 },
    ];
    for (const ask of asks) assert.equal(cluster.raft(1).step(ask).kind, "refused");
    cluster.raft(1).campaign();
    for (const ask of asks) {
      const term = ask.term === 0 ? 0 : cluster.raft(1).term;
      assert.equal(cluster.raft(1).step({ ...ask, term }).kind, "refused");
    }
    const leading = new RaftCluster([1, 2, 3]);
    leading.elect(1);
    for (const claim of [
      { ...heartbeat, term: 1 },
      { ...append, term: 1 },
      { kind: "installSnapshot", ...head, term: 1, snapshot } as const,
    ]) {
      assert.equal(leading.raft(1).step(claim).kind, "refused");
    }
    assert.equal(leading.raft(1).role, "leader");
  });

  test("an invalid forwarded proposal is refused", () => {
    const cluster = new RaftCluster([1, 2, 3], { uncommittedBytesMax: 1 });
    cluster.elect(1);
    cluster.isolate(1);
    const ask = { kind: "propose", ...head, term: 0, entries: [entry as never] } as const;
    assert.equal(cluster.raft(1).step(ask).kind, "accepted");
    assert.deepEqual(cluster.raft(1).step(ask), { kind: "refused", reason: "uncommittedLimit" });
  });
});
