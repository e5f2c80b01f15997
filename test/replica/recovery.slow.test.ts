import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DEFAULT_TARGET, NO_MEMBERS } from "../../src/base/index.ts";
import type { ProglogError } from "../../src/base/index.ts";
import { FENCE_BYTES } from "../../src/storage/log/index.ts";
import * as raftLimits from "../../src/cluster/raft/limits.ts";
import * as limits from "../../src/cluster/replica/limits.ts";
import { Cluster, DIRECTORY } from "./cluster.ts";
import type { Server } from "./cluster.ts";

const value = (i: number): string => `value ${i} ${"v".repeat(100)}`;

async function fill(cluster: Cluster, leader: Server, from: number, to: number): Promise<string[]> {
  const values: string[] = [];
  for (let i = from; i < to; i++) {
    values.push(value(i));
    await cluster.append(leader, value(i));
  }
  return values;
}

/** The files of a server's segments, oldest first. */
async function segmentsOf(server: Server): Promise<string[]> {
  const names = await server.disk.list(DIRECTORY);
  return names.filter((name) => name.endsWith(".log")).sort();
}

/** Overwrites some entries of a file, and the fences between them. */
function damage(server: Server, name: string, position: number): void {
  server.disk.medium.overwrite(`${DIRECTORY}/${name}`, position, new Uint8Array(600));
}

const others = (cluster: Cluster, server: Server): number[] =>
  cluster.servers.map(({ id }) => id).filter((id) => id !== server.id);

/** Overwrites a range with zeros, except for the fence that covers it. */
function loseFrom({ disk }: Server, path: string, from: number, to: number): void {
  disk.medium.overwrite(path, from, new Uint8Array(to - FENCE_BYTES - from));
}

describe("a replica behind the log's start (E6, G3, G5)", () => {
  test("gets the marker and then every retained entry, and has the same offsets as the others", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    cluster.crash(follower);
    const values = await fill(cluster, leader, 0, 120);
    await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 90));
    await cluster.until(() => leader.opened.entries.firstIndex > 50, 60_000);
    await cluster.open(follower);
    await cluster.caughtUp(leader);
    assert.ok(
      cluster.sent.some(
        ({ kind, ...m }) =>
          kind === "raft" && "message" in m && m.message.kind === "installSnapshot",
      ),
    );
    assert.ok(follower.opened.entries.firstIndex > 50);
    assert.equal(follower.running.partitions.default.lowestOffset, 90);
    assert.deepEqual(await cluster.readAll(follower), values.slice(90));
    // The same must hold after a restart.
    await cluster.restart(follower);
    await cluster.append(leader, "more");
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), [...values.slice(90), "more"]);
  });

  test("keeps its configuration if the marker has none", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const prefixMarker = leader.opened.entries.prefixMarker.bind(leader.opened.entries);
    leader.opened.entries.prefixMarker = async () => {
      const marker = await prefixMarker();
      return marker && { ...marker, configuration: NO_MEMBERS };
    };
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    cluster.crash(follower);
    const values = await fill(cluster, leader, 0, 120);
    await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 90));
    await cluster.until(() => leader.opened.entries.firstIndex > 50, 60_000);
    await cluster.open(follower);
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), values.slice(90));
    assert.equal(follower.running.status.configuration.voters.length, 3);
    await cluster.restart(follower);
    assert.equal(follower.running.status.configuration.voters.length, 3);
  });

  test("gets a lost marker again, whatever it answered in between", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    cluster.crash(follower);
    await fill(cluster, leader, 0, 120);
    await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 90));
    await cluster.until(() => leader.opened.entries.firstIndex > 50, 60_000);
    let lost = 0;
    cluster.lose = (m) => m.kind === "raft" && m.message.kind === "installSnapshot" && lost++ === 0;
    await cluster.open(follower);
    await cluster.until(() => lost === 1);
    const old = cluster.sent.find(
      ({ from, to, ...m }) =>
        "message" in m &&
        m.message.kind === "appendEntriesResponse" &&
        from === follower.id &&
        to === leader.id,
    );
    assert.ok(old !== undefined, "an answer from before the marker");
    leader.running.consensus.receive(old);
    await cluster.caughtUp(leader);
    assert.equal(lost, 2);
  });

  test("knows the producers of the entries that it never received (G7)", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    cluster.crash(follower);
    const producer = await cluster.wait(leader.running.appends.createProducer("p"));
    const stamp = { ...producer, sequence: 0 };
    const first = await cluster.wait(leader.running.appends.append({ value: null }, { stamp }));
    await fill(cluster, leader, 0, 120);
    await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 100));
    await cluster.until(() => leader.opened.entries.firstIndex > 50, 60_000);
    await cluster.open(follower);
    await cluster.caughtUp(leader);
    leader.running.consensus.transferLeadership(follower.id);
    const next = await cluster.leader(follower.id);
    const again = await cluster.wait(next.running.appends.append({ value: null }, { stamp }));
    assert.deepEqual([again.baseOffset, again.duplicate], [first.baseOffset, true]);
  });
});

describe("damage (A14 to A16)", () => {
  test("in a sealed segment is found by the next read and repaired from the others", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 100);
    await cluster.caughtUp(leader);
    await cluster.run(100);
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    const [, second] = (await segmentsOf(follower)) as [string, string];
    damage(follower, second, 1000);
    assert.equal((await follower.opened.repairs.verify()).size, 1);
    await cluster.until(() => follower.opened.repairs.damage.length === 0);
    assert.equal((await follower.opened.repairs.verify()).size, 0);
    await cluster.restart(follower);
    assert.equal(
      follower.opened.repairs.damage.length,
      0,
      "it has its old length, so the next read finds the damage",
    );
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), values);
  });

  test("on a server that began alone is repaired as soon as another one has its log", async () => {
    await using cluster = await Cluster.start({ replicas: 1 });
    const leader = await cluster.leader();
    await fill(cluster, leader, 0, 100);
    const member = { replicaId: 2, name: "two" };
    await cluster.join(member);
    await cluster.wait(leader.running.members.addLearner(member));
    await cluster.until(() => leader.running.members.isCaughtUp(member.replicaId));
    await cluster.wait(leader.running.members.promote(member.replicaId));
    const [, second] = (await segmentsOf(leader)) as [string, string];
    damage(leader, second, 1000);
    assert.equal((await leader.opened.repairs.verify()).size, 1);
    await cluster.until(() => leader.opened.repairs.damage.length === 0);
  });

  test("in the active segment: no vote and no acknowledgement before it is repaired", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 100);
    await cluster.caughtUp(leader);
    await cluster.run(100);
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    cluster.crash(follower);
    const last = (await segmentsOf(follower)).at(-1) as string;
    damage(follower, last, 100);
    await cluster.open(follower);
    assert.equal(follower.running.status.damaged, true);
    assert.equal(follower.opened.hardState.damaged, true, "durable before any message is sent");
    cluster.lose = ({ kind }) => kind === "fetchedEntries";
    const { lastIndex } = follower.opened;
    await cluster.append(leader, "more");
    await cluster.run(3_000);
    assert.equal(follower.opened.lastIndex, lastIndex, "nothing is appended after the damage");
    cluster.lose = () => false;
    await cluster.until(() => !follower.running.status.damaged);
    await cluster.until(() => !follower.opened.hardState.damaged);
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), [...values, "more"]);
    assert.equal((await follower.opened.repairs.verify()).size, 0);
  });

  const places: readonly [where: string, log: { readonly segmentBytesMax?: number }][] = [
    ["the active segment", { segmentBytesMax: 1_000_000 }],
    ["a sealed segment", {}],
  ];
  for (const [where, log] of places) {
    test(`of an entry that was not known to be committed, in ${where}, is repaired`, async () => {
      await using cluster = await Cluster.start({ log });
      const leader = await cluster.leader();
      await fill(cluster, leader, 0, 5);
      await cluster.caughtUp(leader);
      const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
      const path = `${DIRECTORY}/${(await segmentsOf(follower)).at(-1)}`;
      const end = follower.disk.medium.bytes(path).length;
      // Without acknowledgements, all disks have the entries, but no replica knows that they are
      // committed.
      cluster.lose = (sent) =>
        sent.kind === "raft" && "message" in sent && sent.message.kind === "appendEntriesResponse";
      const answers = [];
      for (let i = 5; i < 9; i++) {
        answers.push(
          leader.running.appends.append({ value: new TextEncoder().encode("v".repeat(1_000)) }),
        );
        await cluster.run(20);
      }
      cluster.crash(follower);
      follower.disk.medium.overwrite(path, end + 300, new Uint8Array(300));
      await cluster.open(follower);
      cluster.lose = () => false;
      for (const answer of answers) await cluster.wait(answer);
      await cluster.until(() => !follower.running.status.damaged, 20_000);
      await cluster.caughtUp(leader);
      assert.equal((await follower.opened.repairs.verify()).size, 0);
    });
  }

  test("of all entries of the last term: the replica continues once they are restored", async () => {
    await using cluster = await Cluster.start();
    const first = await cluster.leader();
    const values = await fill(cluster, first, 0, 5);
    await cluster.caughtUp(first);
    await cluster.run(100);
    const [next, follower] = cluster.servers.filter(({ id }) => id !== first.id) as [
      Server,
      Server,
    ];
    const last = (await segmentsOf(follower)).at(-1) as string;
    const path = `${DIRECTORY}/${last}`;
    const from = follower.disk.medium.bytes(path).length;
    first.running.consensus.transferLeadership(next.id);
    const leader = await cluster.leader(next.id);
    values.push(...(await fill(cluster, leader, 5, 8)));
    await cluster.caughtUp(leader);
    await cluster.run(100);
    cluster.crash(follower);
    loseFrom(follower, path, from, follower.disk.medium.bytes(path).length);
    await cluster.open(follower);
    assert.equal(follower.opened.repairs.damage.length, 1);
    await cluster.append(leader, "more");
    await cluster.caughtUp(leader);
    await cluster.until(() => !follower.running.status.damaged);
    assert.deepEqual(await cluster.readAll(follower), [...values, "more"]);
  });

  for (const behind of [0, 2]) {
    test(`of a deletion followed by ${behind} appends: the records are deleted again after the repair`, async () => {
      await using cluster = await Cluster.start();
      const leader = await cluster.leader();
      await fill(cluster, leader, 0, 5);
      await cluster.caughtUp(leader);
      await cluster.run(100);
      const follower = cluster.servers.find((server) => server !== leader) as Server;
      const path = `${DIRECTORY}/${(await segmentsOf(follower)).at(-1)}`;
      const from = follower.disk.medium.bytes(path).length;
      await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 3));
      await cluster.caughtUp(leader);
      await cluster.run(100);
      const to = follower.disk.medium.bytes(path).length;
      // The replica did not learn that the last ones are committed.
      await fill(cluster, leader, 5, 5 + behind);
      cluster.crash(follower);
      loseFrom(follower, path, from, to);
      await cluster.open(follower);
      assert.equal(
        follower.running.partitions.default.lowestOffset,
        0,
        "it does not know the deletion",
      );
      await cluster.until(() => !follower.running.status.damaged);
      assert.equal(follower.running.partitions.default.lowestOffset, 3);
    });
  }

  test("before the log's start: a new server still receives the segment", async () => {
    await using cluster = await Cluster.start({ replicas: 5 });
    const first = await cluster.leader();
    const [next, other, lost] = cluster.servers.filter((each) => each !== first) as [
      Server,
      Server,
      Server,
    ];
    // A replica that receives many entries at once has fewer fences, and other segment boundaries.
    cluster.isolate(next.id, other.id);
    const values = await fill(cluster, first, 0, 5);
    cluster.heal();
    await cluster.caughtUp(first);
    values.push(...(await fill(cluster, first, 5, 40)));
    await cluster.wait(first.running.retention.removeBefore(DEFAULT_TARGET, 25));
    await cluster.caughtUp(first);
    // Clears the entries in memory.
    await cluster.restart(next);
    await cluster.caughtUp(first);
    first.running.consensus.transferLeadership(next.id);
    const leader = await cluster.leader(next.id);
    const { firstIndex } = leader.opened.entries;
    const { control } = leader.opened;
    assert.ok(
      firstIndex < control.logStart.index,
      "its first segment has more entries than needed",
    );
    damage(leader, (await segmentsOf(leader))[0] as string, 100);
    assert.equal((await leader.opened.repairs.verify()).size, 1);
    assert.deepEqual(
      [leader.opened.repairs.damage.length, leader.opened.repairs.hiddenDamage.length],
      [0, 1],
    );
    cluster.crash(lost);
    lost.disk = cluster.newDisk();
    await cluster.open(lost, { ifMissing: "damaged" });
    await cluster.until(() => !lost.running.status.damaged);
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(lost), values.slice(25));
  });

  for (const [shape, rangeCount] of [
    ["one range", 1],
    ["two ranges", 2],
  ] as const) {
    test(`${shape} around the log's start: the needed entries are repaired, although the others have deleted the rest`, async () => {
      await using cluster = await Cluster.start();
      const leader = await cluster.leader();
      const follower = cluster.servers.find((each) => each !== leader) as Server;
      // A replica that receives many entries at once has fewer fences, and other segment boundaries.
      cluster.isolate(follower.id);
      const values = await fill(cluster, leader, 0, 5);
      cluster.heal();
      await cluster.caughtUp(leader);
      values.push(...(await fill(cluster, leader, 5, 40)));
      await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 25));
      await cluster.caughtUp(leader);
      const startIndex = leader.opened.control.logStart.index;
      const peers = cluster.servers.filter((each) => each !== follower);
      await cluster.until(() =>
        peers.every(({ opened }) => opened.entries.firstIndex === startIndex),
      );
      const path = `${DIRECTORY}/${(await segmentsOf(follower))[0]}`;
      const { medium } = follower.disk;
      const { length } = medium.bytes(path);
      if (rangeCount === 1) loseFrom(follower, path, 0, length);
      else for (const at of [100, length - 100]) medium.flipBit(path, 8 * at);
      const [found = []] = (await follower.opened.repairs.verify()).values();
      assert.equal(found.length, rangeCount);
      assert.ok(found.some(({ fromIndex }) => fromIndex < startIndex));
      assert.equal(follower.opened.repairs.damage.length, 1);

      await cluster.until(() => follower.opened.repairs.damage.length === 0);
      const { hiddenDamage } = follower.opened.repairs;
      assert.equal(hiddenDamage.length, 1);
      assert.deepEqual(await cluster.readAll(follower), values.slice(25));
      await cluster.restart(follower);
      await cluster.caughtUp(leader);
      assert.deepEqual([...(await follower.opened.repairs.verify()).values()], [hiddenDamage]);
      assert.deepEqual(await cluster.readAll(follower), values.slice(25));
    });
  }

  test("below the log's start, which no peer can repair: an erasure still rewrites the segment", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const follower = cluster.servers.find((each) => each !== leader) as Server;
    cluster.isolate(follower.id);
    await fill(cluster, leader, 0, 5);
    cluster.heal();
    await cluster.caughtUp(leader);
    await fill(cluster, leader, 5, 40);
    await cluster.wait(leader.running.retention.removeBefore(DEFAULT_TARGET, 13));
    await cluster.caughtUp(leader);
    const startIndex = leader.opened.control.logStart.index;
    const peers = cluster.servers.filter((each) => each !== follower);
    await cluster.until(() =>
      peers.every(({ opened }) => opened.entries.firstIndex === startIndex),
    );
    const path = `${DIRECTORY}/${(await segmentsOf(follower))[0]}`;
    const { medium } = follower.disk;
    medium.flipBit(path, 8 * 100);
    await follower.opened.repairs.verify();
    const hasErased = (): boolean => Buffer.from(medium.bytes(path)).includes("value 13 ");
    assert.deepEqual([follower.opened.repairs.hiddenDamage.length, hasErased()], [1, true]);

    await cluster.wait(leader.running.eraser.eraseRecords(DEFAULT_TARGET, { from: 13, to: 14 }));
    await cluster.caughtUp(leader);
    await cluster.wait(follower.opened.retention.reclaim.run());
    assert.deepEqual([follower.opened.repairs.hiddenDamage.length, hasErased()], [1, false]);
    await cluster.restart(follower);
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), await cluster.readAll(leader));
  });

  test("in the active segment on a full disk: the replica waits for space, then continues", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 100);
    await cluster.caughtUp(leader);
    await cluster.run(100);
    const follower = cluster.servers.find((server) => server !== leader) as Server;
    cluster.crash(follower);
    damage(follower, (await segmentsOf(follower)).at(-1) as string, 100);
    const isFull = { kind: "rename", path: ".repair.tmp", always: true } as const;
    const full = follower.disk.inject(isFull, { error: "ENOSPC" });
    await cluster.open(follower);
    await cluster.run(3_000);
    assert.equal(follower.failure, undefined);
    assert.equal(follower.running.status.damaged, true);
    full.remove();
    await cluster.until(() => !follower.running.status.damaged);
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), values);
  });

  test("an unreadable page at the end: the replica starts damaged, and gets its entries from the others", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 100);
    await cluster.caughtUp(leader);
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    cluster.crash(follower);
    const last = (await segmentsOf(follower)).at(-1) as string;
    const match = { kind: "read", path: last, touching: 700, always: true } as const;
    const broken = follower.disk.inject(match, { error: "EIO" });
    await cluster.open(follower);
    // A sector is readable again after it was rewritten.
    broken.remove();
    assert.equal(follower.opened.repairs.recovery.tailLost, true);
    assert.ok(follower.opened.nextOffset < values.length);
    assert.equal(follower.running.status.damaged, true);
    await cluster.append(leader, "more");
    await cluster.until(() => !follower.running.status.damaged);
    await cluster.caughtUp(leader);
    assert.deepEqual(await cluster.readAll(follower), [...values, "more"]);
    assert.equal((await follower.opened.repairs.verify()).size, 0);
  });

  test("an unreadable page of a sealed segment is repaired like other damage", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 100);
    await cluster.caughtUp(leader);
    await cluster.run(100);
    const [follower] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    const [, second] = (await segmentsOf(follower)) as [string, string];
    const match = { kind: "read", path: second, touching: 700, always: true } as const;
    const broken = follower.disk.inject(match, { error: "EIO" });
    assert.equal((await follower.opened.repairs.verify()).size, 1);
    broken.remove();
    await cluster.until(() => follower.opened.repairs.damage.length === 0);
    assert.deepEqual(await cluster.readAll(follower), values);
  });

  test("a lost raft.state: the replica does not vote before a majority without it has committed an entry", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await fill(cluster, leader, 0, 3);
    await cluster.caughtUp(leader);
    await cluster.run(100);
    const [follower, third] = cluster.servers.filter(({ id }) => id !== leader.id) as [
      Server,
      Server,
    ];
    cluster.crash(follower);
    follower.disk.medium.flipBit(`${DIRECTORY}/raft.state`, 20 * 8);
    follower.disk.medium.flipBit(`${DIRECTORY}/raft.state`, (8192 + 20) * 8);
    cluster.crash(leader);
    await cluster.open(follower);
    assert.equal(follower.running.status.damaged, true);
    await cluster.run(5_000);
    assert.notEqual(
      third.running.status.role,
      "leader",
      "no replica wins with the vote of a damaged one",
    );
    assert.notEqual(follower.running.status.role, "leader");
    // The same must hold after another restart.
    await cluster.restart(follower);
    assert.equal(follower.running.status.damaged, true);
    await cluster.open(leader);
    const next = await cluster.leader(...others(cluster, follower));
    await cluster.append(next, "more");
    await cluster.until(() => !follower.running.status.damaged);
    await cluster.caughtUp(next);
  });
});

describe("a log that was lost completely (A14)", () => {
  test("begins as damaged: it does not vote for a replica that has less than it had, and is repaired", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const [lost, lagging] = cluster.servers.filter(({ id }) => id !== leader.id) as [
      Server,
      Server,
    ];
    cluster.isolate(lagging.id);
    const values = await fill(cluster, leader, 0, 20);
    cluster.crash(leader);
    cluster.crash(lost);
    lost.disk = cluster.newDisk();
    await cluster.open(lost, { ifMissing: "damaged" });
    assert.equal(lost.running.status.damaged, true);
    assert.deepEqual(lost.running.status.configuration.voters, []);
    cluster.heal();
    await cluster.run(5_000);
    assert.notEqual(lagging.running.status.role, "leader", "acknowledged entries would be lost");
    // A majority that has all entries continues, and restores the lost ones.
    await cluster.open(leader);
    const next = await cluster.leader();
    await cluster.until(() => !lost.running.status.damaged);
    await cluster.append(next, "more");
    await cluster.caughtUp(next);
    assert.deepEqual(await cluster.readAll(lost), [...values, "more"]);
    assert.equal(lost.opened.hardState.damaged, false);
    // The replica is a voter again: with one other it forms a majority.
    cluster.crash(next);
    await cluster.append(await cluster.leader(), "and more");
  });
});

describe("a log that was lost completely, in a cluster that was formed by several servers", () => {
  test("gets the members from the others, and can lead if only this replica has everything", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const { configuration } = leader.running.status;
    const [lost, lagging] = cluster.servers.filter(({ id }) => id !== leader.id) as [
      Server,
      Server,
    ];
    await fill(cluster, leader, 0, 20);
    cluster.crash(lost);
    lost.disk = cluster.newDisk();
    await cluster.open(lost, { ifMissing: "damaged" });
    await cluster.wait(lost.running.consensus.begin(configuration));
    await cluster.until(() => !lost.running.status.damaged);
    cluster.crash(lagging);
    await fill(cluster, leader, 20, 25);
    await cluster.caughtUp(leader, lost.id);
    cluster.crash(leader);
    await cluster.open(lagging);
    assert.equal((await cluster.leader()).id, lost.id);
  });
});

describe("members (A14, D14)", () => {
  test("a replica whose disk was lost returns with its name and a new id, and replaces the old one", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 50);
    const [lost] = cluster.servers.filter(({ id }) => id !== leader.id) as [Server];
    const member = { replicaId: 77, name: lost.member.name };
    const refusals: string[] = [];
    for (let i = 0; i < 2; i++) {
      await assert.rejects(leader.running.members.addLearner(member), (error: ProglogError) => {
        refusals.push(error.message);
        return error.code === "CONFIGURATION";
      });
      await cluster.run(500);
    }
    assert.equal(refusals[0], refusals[1], "the same error with the same message");
    cluster.crash(lost);
    await cluster.run(limits.replacedSilentMs + 2 * raftLimits.tickMs);
    const asTheLeader = leader.running.members.addLearner({ ...leader.member, replicaId: 78 });
    await assert.rejects(cluster.wait(asTheLeader), { code: "CONFIGURATION" }, "it lives");
    const fresh = await cluster.join(member);
    await cluster.wait(leader.running.members.addLearner(member));
    await cluster.until(() => leader.running.members.isCaughtUp(77));
    await cluster.wait(leader.running.members.promote(77));
    await cluster.until(() => leader.running.status.configuration.votersOutgoing.length === 0);
    const { voters, learners } = leader.running.status.configuration;
    assert.deepEqual(
      voters.map(({ replicaId }) => replicaId).sort((a, b) => a - b),
      [...others(cluster, lost).filter((id) => id !== 77), 77].sort((a, b) => a - b),
    );
    assert.deepEqual(learners, []);
    await cluster.caughtUp(leader, leader.id, 77);
    assert.deepEqual(await cluster.readAll(fresh), values);
    // The replica is a voter again: with one other it forms a majority.
    cluster.crash(leader);
    const next = await cluster.leader();
    await cluster.append(next, "more");
  });

  test("more members than the format allows are rejected, and no replica fails", async () => {
    await using cluster = await Cluster.start({ replicas: 1 });
    const leader = await cluster.leader();
    const join = (replicaId: number): Promise<void> =>
      cluster.wait(
        leader.running.members.addLearner({ replicaId, name: `${replicaId}`.padEnd(63, "x") }),
      );
    let replicaId = 2 ** 52;
    for (; replicaId < 2 ** 52 + 30; replicaId++) await join(replicaId);
    await assert.rejects(
      async () => {
        for (; replicaId < 2 ** 52 + 100; replicaId++) await join(replicaId);
      },
      {
        code: "CONFIGURATION",
        message: /the list of \d+ members exceeds .* shorter names/,
      },
    );
    await cluster.restart(leader);
    await cluster.append(await cluster.leader(), "goes on");
  });

  test("a cluster of one grows to three without rewriting its log", async () => {
    await using cluster = await Cluster.start({ replicas: 1 });
    const leader = await cluster.leader();
    const values = await fill(cluster, leader, 0, 50);
    for (const member of [
      { replicaId: 2, name: "two" },
      { replicaId: 3, name: "three" },
    ]) {
      await cluster.join(member);
      await cluster.wait(leader.running.members.addLearner(member));
      await cluster.until(() => leader.running.members.isCaughtUp(member.replicaId));
      await cluster.wait(leader.running.members.promote(member.replicaId));
    }
    assert.equal(leader.opened.hardState.configuration.voters.length, 3);
    await cluster.restart(leader);
    assert.equal(leader.running.status.configuration.voters.length, 3, "known after a restart");
    const next = await cluster.leader();
    await cluster.append(next, "more");
    await cluster.caughtUp(next);
    for (const server of cluster.servers) {
      assert.deepEqual(await cluster.readAll(server), [...values, "more"]);
    }
  });
});
