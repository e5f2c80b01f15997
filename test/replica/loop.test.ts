import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { encodeBatch } from "../../src/base/index.ts";
import type { AppendStream, Entry, ProglogError } from "../../src/base/index.ts";
import { ENTRY_TYPE } from "../../src/storage/log/index.ts";
import type { PeerMessage, RaftEnvelope } from "../../src/cluster/replica/index.ts";
import { compressed } from "../support/compressed.ts";
import { freeBytesSilentMs } from "../../src/cluster/replica/limits.ts";
import { bytesOf, Cluster } from "./cluster.ts";
import type { Server } from "./cluster.ts";

function followersOf(cluster: Cluster, leader: Server): [Server, Server] {
  return cluster.servers.filter(({ id }) => id !== leader.id) as [Server, Server];
}

async function outcome(cluster: Cluster, promise: Promise<unknown>): Promise<string> {
  const told = promise.then(
    () => "ok",
    (error: unknown) => {
      const { code, notAppended } = error as ProglogError;
      return notAppended ? `${code}, not appended` : code;
    },
  );
  return cluster.wait(told, 30_000);
}

describe("appends", () => {
  test("at a follower are rejected with the leader's name, and are not appended", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const [follower] = followersOf(cluster, leader);
    await cluster.until(() => follower.running.status.leader === leader.id);
    const refused = follower.running.appends.append({ value: null });
    await assert.rejects(refused, {
      code: "NOT_LEADER",
      notAppended: true,
      details: { leader: leader.member.name },
    });
  });

  test("are not rejected by a leader that may have lost its leadership (contract 5)", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    cluster.isolate(leader.id);
    const refused = leader.running.appends.append({ value: null }, { expectedOffset: 7 });
    assert.equal(await outcome(cluster, refused), "UNAVAILABLE, not appended");
    await assert.rejects(refused, {
      message: /is not in the log$/,
      details: { reason: "leader-changed" },
    });
    cluster.heal();
    const next = await cluster.leader();
    const mismatch = next.running.appends.append({ value: null }, { expectedOffset: 7 });
    assert.equal(await outcome(cluster, mismatch), "OFFSET_MISMATCH, not appended");
  });

  test("of an idempotent producer are recognised by the next leader (G7)", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const producer = await cluster.wait(leader.running.appends.createProducer("p"));
    const stamp = { ...producer, sequence: 0 };
    const first = await cluster.wait(leader.running.appends.append({ value: null }, { stamp }));
    cluster.crash(leader);
    const next = await cluster.leader();
    const again = await cluster.wait(next.running.appends.append({ value: null }, { stamp }));
    assert.deepEqual([again.baseOffset, again.duplicate], [first.baseOffset, true]);
    await cluster.open(leader);
  });

  test("that wait for decompression are rejected at once when the leadership ends", async () => {
    let isInflating = false;
    const inflate = (): Promise<void> => {
      isInflating = true;
      return new Promise(() => undefined);
    };
    await using cluster = await Cluster.start({ inflate });
    const leader = await cluster.leader();
    const stream: AppendStream = {};
    const batch = compressed(encodeBatch([{ value: null }], { nowMs: 1 }));
    const waiting = [
      leader.running.appends.appendBatch(batch, { stream }),
      leader.running.appends.append({ value: null }, { stream }),
    ].map((each) => outcome(cluster, each));
    await cluster.until(() => isInflating);
    let closedBy: string | undefined;
    leader.running.onChange(() => (closedBy ??= stream.closed?.code));
    cluster.isolate(leader.id);
    const refused = "NOT_LEADER, not appended";
    assert.deepEqual(await Promise.all(waiting), [refused, refused]);
    assert.equal(closedBy, "NOT_LEADER", "the next append of the stream must not overtake them");
  });

  test("wait until the disks of all voters have space", async () => {
    await using cluster = await Cluster.start({ log: { freeBytesMin: 1 } });
    const leader = await cluster.leader();
    const [follower] = followersOf(cluster, leader);
    const append = (): Promise<unknown> => leader.running.appends.append({ value: null });
    assert.equal(await outcome(cluster, append()), "ok");
    follower.disk.capacityBytes = 4096;
    // A voter checks its disk once a second, and reports the result with its next response.
    await cluster.run(2_500);
    assert.equal(await outcome(cluster, append()), "RESOURCE_EXHAUSTED, not appended");
    const { voters } = leader.running.status.configuration;
    const { name } =
      voters.find((each) => each.replicaId === follower.running.replicaId) ?? assert.fail();
    const message = leader.running.appends.admission.room().diskRejection("records")?.message ?? "";
    assert.ok(message.startsWith(`the disk of server "${name}" is nearly full`), message);
    follower.disk.capacityBytes = Infinity;
    await cluster.run(2_500);
    assert.equal(await outcome(cluster, append()), "ok");
  });

  test("do not wait for the full disk of a voter that is stopped", async () => {
    await using cluster = await Cluster.start({ log: { freeBytesMin: 1 } });
    const leader = await cluster.leader();
    const [follower] = followersOf(cluster, leader);
    const append = (): Promise<unknown> => leader.running.appends.append({ value: null });
    follower.disk.capacityBytes = 4096;
    await cluster.run(2_500);
    cluster.crash(follower, { keep: "all" });
    assert.equal(await outcome(cluster, append()), "RESOURCE_EXHAUSTED, not appended");
    await cluster.run(2 * freeBytesSilentMs);
    assert.equal(await outcome(cluster, append()), "ok");
  });
});

describe("leadership", () => {
  test("is transferred on request, and appends continue on the other replica", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    const [target] = followersOf(cluster, leader);
    leader.running.consensus.transferLeadership(target.id);
    await cluster.until(() => target.running.status.role === "leader", 500);
    await cluster.append(await cluster.leader(target.id), "b");
    await cluster.caughtUp(target);
    assert.deepEqual(await cluster.readAll(leader), ["a", "b"]);
  });

  test("ends after a failed fsync, and the replica sends nothing more (A12)", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    await cluster.run(100);
    leader.disk.inject({ kind: "sync" }, { error: "EIO" });
    const append = leader.running.appends.append({ value: bytesOf("b") });
    const isUnknown = await outcome(cluster, append);
    assert.equal(isUnknown, "STORAGE_FAILED");
    assert.equal(leader.failure?.code, "STORAGE_FAILED");
    const said = cluster.sent.length;
    await cluster.run(2_000);
    assert.ok(cluster.sent.slice(said).every(({ from }) => from !== leader.id));
    const next = await cluster.leader(...followersOf(cluster, leader).map(({ id }) => id));
    await cluster.append(next, "c");
    await cluster.restart(leader);
    await cluster.caughtUp(next);
    assert.deepEqual(await cluster.readAll(leader), await cluster.readAll(next));
  });

  test("ends if the disk is full after entries may have been sent: their outcome is unknown", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    await cluster.run(100);
    const full = leader.disk.inject({ kind: "write", path: /\.log$/ }, { error: "ENOSPC" });
    const append = leader.running.appends.append({ value: bytesOf("b") });
    assert.equal(await outcome(cluster, append), "UNAVAILABLE");
    assert.ok(full.hits > 0);
    const next = await cluster.leader();
    await cluster.append(next, "c");
    await cluster.caughtUp(next);
    const values = await cluster.readAll(next);
    for (const server of cluster.servers) assert.deepEqual(await cluster.readAll(server), values);
    assert.ok(values.join() === "a,b,c" || values.join() === "a,c");
  });
});

describe("reads", () => {
  test("that must be fresh are answered by followers, and by no partitioned replica (F1, G8)", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const [follower, other] = followersOf(cluster, leader);
    await cluster.append(leader, "a");
    await cluster.wait(follower.running.readBarrier());
    assert.equal(follower.running.partitions.default.highWatermark, 1);
    assert.equal(
      await outcome(cluster, follower.running.reader().read(5, 10)),
      "OFFSET_OUT_OF_RANGE",
    );
    cluster.isolate(follower.id);
    await cluster.append(leader, "b");
    assert.equal(await outcome(cluster, follower.running.readBarrier()), "UNAVAILABLE");
    assert.equal(await outcome(cluster, follower.running.reader().read(2, 10)), "UNAVAILABLE");
    cluster.heal();
    cluster.isolate(leader.id);
    const stale = outcome(cluster, leader.running.readBarrier());
    const next = await cluster.leader(follower.id, other.id);
    await cluster.append(next, "c");
    cluster.heal();
    await stale;
    assert.equal(
      leader.running.partitions.default.highWatermark >= 3,
      true,
      "it was fresh at the time of the answer",
    );
  });
});

describe("messages that no correct replica sends", () => {
  const withEntries =
    (change: (entry: Entry) => Entry) =>
    (envelope: RaftEnvelope): PeerMessage => {
      const { message } = envelope;
      assert(message.kind === "appendEntries");
      return { ...envelope, message: { ...message, entries: message.entries.map(change) } };
    };
  const tamper: readonly [what: string, change: (envelope: RaftEnvelope) => PeerMessage][] = [
    ["of another log", (envelope) => ({ ...envelope, log: "other" })],
    ["to another replica", (envelope) => ({ ...envelope, to: 99 })],
    ["in another's name", (envelope) => ({ ...envelope, from: 99 })],
    [
      "with offsets that do not continue",
      withEntries((entry) => ({ ...entry, baseOffset: entry.baseOffset + 5 })),
    ],
    [
      "with records in an entry that holds none",
      withEntries((entry) => ({ ...entry, type: ENTRY_TYPE.noop })),
    ],
    ["with a fence", withEntries((entry) => ({ ...entry, type: ENTRY_TYPE.fence }))],
    [
      "with an invalid change",
      withEntries((entry) => ({
        ...entry,
        type: ENTRY_TYPE.configuration,
        recordCount: 0,
      })),
    ],
  ];
  for (const [what, change] of tamper) {
    test(`${what} are rejected, and the log is unchanged`, async () => {
      await using cluster = await Cluster.start();
      const leader = await cluster.leader();
      await cluster.append(leader, "a");
      await cluster.caughtUp(leader);
      const [follower] = followersOf(cluster, leader);
      let caught: RaftEnvelope | undefined;
      cluster.lose = (message) => {
        if (message.kind !== "raft" || message.to !== follower.id) return false;
        const { message: sent } = message;
        if (sent.kind !== "appendEntries" || sent.entries.length === 0) return false;
        caught ??= message;
        return true;
      };
      await cluster.append(leader, "b");
      const { lastIndex } = follower.running.status;
      const good = await cluster.until(() => caught);
      follower.running.consensus.receive(change(good));
      await cluster.run(20);
      assert.equal(follower.running.status.lastIndex, lastIndex);
      follower.running.consensus.receive(good);
      await cluster.run(20);
      assert.equal(
        follower.running.status.lastIndex,
        lastIndex + 1,
        "the correct message is accepted",
      );
    });
  }
});
