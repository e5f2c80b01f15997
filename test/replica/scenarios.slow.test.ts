/**
 * Known failures of other systems, with complete replicas. The ids are those of the list that
 * `src/cluster/raft/scenarios` uses: A11, A17, B17, B19, C14, C15, D15, E10, F4, F6, G1, G2, G11.
 */
import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { DEFAULT_TARGET } from "../../src/base/index.ts";
import type { AppendResponse } from "../../src/base/index.ts";
import { ENTRY_TYPE } from "../../src/storage/log/index.ts";
import { bytesOf, Cluster } from "./cluster.ts";
import type { Server } from "./cluster.ts";

const HOUR_MS = 3_600_000;

function others(cluster: Cluster, server: Server): Server[] {
  return cluster.servers.filter(({ id }) => id !== server.id);
}

/** Checks that every running replica has exactly these records. */
async function assertHeld(cluster: Cluster, values: readonly string[]): Promise<void> {
  const leader = await cluster.leader();
  await cluster.caughtUp(leader);
  for (const server of cluster.servers) {
    if (server.replica === undefined) continue;
    assert.deepEqual(await cluster.readAll(server), values, server.member.name);
  }
}

function appendAll(server: Server, values: readonly string[]): Promise<AppendResponse>[] {
  return values.map((value) => server.running.appends.append({ value: bytesOf(value) }));
}

function numbered(word: string, count: number): string[] {
  return Array.from({ length: count }, (_, i) => `${word} ${i}`);
}

describe("time", () => {
  test("A17, F6: a wall clock that jumps by an hour ends no leadership and no lease", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const { term } = leader.running.consensus;
    const values: string[] = [];
    for (const jumpMs of [HOUR_MS, -2 * HOUR_MS, HOUR_MS]) {
      cluster.clock.wallOffsetMs += jumpMs;
      await cluster.run(1_000);
      values.push(`after ${jumpMs}`);
      await cluster.append(leader, `after ${jumpMs}`);
      await cluster.wait(leader.running.readBarrier());
      assert.deepEqual(
        [leader.running.status.role, leader.running.consensus.term],
        ["leader", term],
      );
    }
    await assertHeld(cluster, values);
  });

  test("C15, A17: a replica that was paused processes its messages before it starts an election", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    const { term } = leader.running.consensus;
    // As after a blocked event loop: all timers are late, and messages are waiting.
    cluster.clock.ms += 30_000;
    await cluster.run(2_000);
    assert.deepEqual([leader.running.status.role, leader.running.consensus.term], ["leader", term]);
    await cluster.append(leader, "b");
    await assertHeld(cluster, ["a", "b"]);
  });
});

describe("acknowledged records", () => {
  test("A11: survive a power cut of all replicas during appends, with every kind of partial write", async () => {
    await using cluster = await Cluster.start();
    const kept: string[] = [];
    for (const keep of ["none", "random", "all", "none"] as const) {
      const leader = await cluster.leader();
      const values = numbered(keep, 20);
      const answers = appendAll(leader, values).map((answer) => answer.catch(() => undefined));
      const answered = await cluster.wait(answers[9] as Promise<AppendResponse | undefined>);
      assert.ok(answered !== undefined);
      for (const server of cluster.servers) cluster.crash(server, { keep });
      for (const server of cluster.servers) await cluster.open(server);
      kept.push(...values.slice(0, 10));
    }
    const leader = await cluster.leader();
    await cluster.caughtUp(leader);
    const held = await cluster.readAll(leader);
    assert.deepEqual(
      held.filter((value) => kept.includes(value)),
      kept,
    );
    await assertHeld(cluster, held);
  });

  test("D15: survive a partition, three crashes and a removal in quick succession", async () => {
    await using cluster = await Cluster.start({ replicas: 5 });
    const leader = await cluster.leader();
    const values = numbered("before", 5);
    for (const value of values) await cluster.append(leader, value);
    const rest = others(cluster, leader);
    const [cutOff, removed, ...fallen] = rest as [Server, Server, Server, Server];
    cluster.isolate(cutOff.id);
    const removal = leader.running.members.remove(removed.id).catch(() => undefined);
    const unknown = appendAll(leader, ["during"]).map((each) => each.catch(() => undefined));
    await cluster.run(3);
    for (const server of [leader, ...fallen]) cluster.crash(server, { keep: "none" });
    await Promise.race([removal, ...unknown, cluster.run(1_000)]);
    cluster.heal();
    for (const server of [leader, ...fallen]) await cluster.open(server);
    const next = await cluster.leader();
    await cluster.append(next, "after");
    const held = await cluster.readAll(next);
    const during = held.includes("during") ? ["during"] : [];
    assert.deepEqual(held, [...values, ...during, "after"]);
  });

  test("E10: repeated starts add and remove nothing, and keep the offsets", async () => {
    await using cluster = await Cluster.start();
    const values = numbered("v", 30);
    for (const value of values) await cluster.append(await cluster.leader(), value);
    for (let round = 0; round < 3; round++) {
      for (const server of cluster.servers) await cluster.restart(server);
      await assertHeld(cluster, values);
    }
    const { baseOffset } = await cluster.append(await cluster.leader(), "next");
    assert.equal(baseOffset, values.length);
  });
});

describe("a leader", () => {
  test("C14: is announced only when an entry of its term is committed", async () => {
    await using cluster = await Cluster.start();
    const first = await cluster.leader();
    await cluster.append(first, "a");
    cluster.lose = (message) =>
      message.kind === "raft" &&
      message.message.kind === "appendEntriesResponse" &&
      message.to !== first.id;
    cluster.crash(first);
    const isElected = ({ replica }: Server): boolean => replica?.status.role === "leader";
    const next = await cluster.until(() => cluster.servers.find(isElected));
    const { id } = next.member.replicaId === next.id ? { id: next.member.name } : { id: "" };
    const announced = (): boolean =>
      next.running.servers().servers.some((server) => server.id === id && server.isLeader);
    await cluster.run(50);
    assert.equal(isElected(next), true);
    assert.equal(announced(), false, "elected, but no entry of its term is committed");
    cluster.lose = () => false;
    await cluster.until(announced);
  });
});

describe("one turn of the event loop", () => {
  test("with messages of a newer leader removes the proposals made in it, and sends none of them", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    await cluster.caughtUp(leader);
    const [other] = others(cluster, leader) as [Server];
    const { lastIndex: previousIndex, term: previousTerm } = leader.running.status;
    const [last] = await leader.opened.entries.read(previousIndex, {
      maxBytes: 1_000,
      toIndex: previousIndex,
    });
    assert.ok(last !== undefined);
    const place = { from: other.id, to: leader.id };
    const term = previousTerm + 1;
    // The old leader was paused during the election, and gets both messages in one turn.
    const change = leader.running.members.addLearner({ replicaId: 9, name: "nine" });
    const refused = assert.rejects(change, { code: "UNAVAILABLE" });
    leader.running.consensus.receive({
      kind: "raft",
      log: "default",
      ...place,
      freeBytes: Number.MAX_SAFE_INTEGER,
      message: {
        kind: "appendEntries",
        ...place,
        term,
        previousIndex,
        previousTerm,
        entries: [
          {
            index: previousIndex + 1,
            term,
            type: ENTRY_TYPE.noop,
            baseOffset: last.baseOffset + last.recordCount,
            appendedAt: last.appendedAt,
            recordCount: 0,
            payload: new Uint8Array(0),
          },
        ],
        commit: previousIndex,
        damageId: 0,
        repairIndex: 0,
      },
    });
    await cluster.wait(refused);
    const next = await cluster.leader();
    await cluster.append(next, "b");
    await assertHeld(cluster, ["a", "b"]);
  });
});

describe("reads", () => {
  test("B19, G1: entries that only a minority has are never returned", async () => {
    await using cluster = await Cluster.start();
    const old = await cluster.leader();
    await cluster.append(old, "a");
    await cluster.caughtUp(old);
    cluster.isolate(old.id);
    const lost = appendAll(old, ["lost 0", "lost 1"]).map((each) => each.catch(() => undefined));
    await cluster.run(100);
    assert.equal(old.running.partitions.default.highWatermark, 1);
    assert.deepEqual(await cluster.readAll(old), ["a"]);
    const next = await cluster.leader(...others(cluster, old).map(({ id }) => id));
    await cluster.append(next, "b");
    assert.equal(old.running.partitions.default.highWatermark, 1, "it is still partitioned");
    cluster.heal();
    await cluster.wait(Promise.all(lost));
    await assertHeld(cluster, ["a", "b"]);
  });

  test("F4: a barrier waits for acknowledged records, and reads return only committed ones", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "a");
    const [follower, other] = others(cluster, leader) as [Server, Server];
    // The leader's log has more entries, which no other replica acknowledges.
    cluster.lose = ({ kind, ...message }) =>
      kind === "raft" &&
      "message" in message &&
      message.message.kind === "appendEntries" &&
      message.message.entries.length > 0;
    const pending = appendAll(leader, ["b", "c"]);
    await cluster.run(20);
    await cluster.wait(follower.running.readBarrier());
    await cluster.wait(leader.running.readBarrier());
    for (const { running } of [leader, follower]) {
      assert.equal(running.partitions.default.highWatermark, 1);
    }
    cluster.lose = () => false;
    await cluster.wait(Promise.all(pending));
    await cluster.wait(other.running.readBarrier());
    assert.equal(other.running.partitions.default.highWatermark, 3);
  });
});

describe("offsets", () => {
  test("G2: are equal on all replicas after entries without records were truncated", async () => {
    await using cluster = await Cluster.start();
    const old = await cluster.leader();
    await cluster.append(old, "a");
    cluster.isolate(old.id);
    const settled = (asked: Promise<unknown>): Promise<unknown> => asked.catch(() => undefined);
    const lost = [
      settled(old.running.appends.append({ value: bytesOf("lost") })),
      settled(old.running.appends.createProducer("lost")),
      settled(old.running.appends.append({ value: bytesOf("lost too") })),
    ];
    await cluster.run(50);
    const next = await cluster.leader(...others(cluster, old).map(({ id }) => id));
    await cluster.wait(next.running.appends.createProducer("kept"));
    await cluster.append(next, "b");
    cluster.heal();
    await cluster.wait(Promise.all(lost));
    await cluster.caughtUp(next);
    for (const server of cluster.servers) await cluster.restart(server);
    await assertHeld(cluster, ["a", "b"]);
    const { baseOffset } = await cluster.append(await cluster.leader(), "c");
    assert.equal(baseOffset, 2);
    await assertHeld(cluster, ["a", "b", "c"]);
  });

  test("G11: of pipelined appends are those in the acknowledgements, even if the leader steps down", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.append(leader, "first");
    const values = numbered("piped", 60);
    const told = new Map<number, string>();
    const asked: Promise<unknown>[] = [];
    for (const [i, value] of values.entries()) {
      const answer = leader.running.appends.append({ value: bytesOf(value) });
      const note = ({ baseOffset }: AppendResponse): void => void told.set(baseOffset, value);
      asked.push(answer.then(note, () => undefined));
      if (i % 10 === 9) await cluster.run(1);
      if (i === 30) {
        leader.running.consensus.transferLeadership((others(cluster, leader)[0] as Server).id);
      }
    }
    await cluster.wait(Promise.all(asked));
    const next = await cluster.leader();
    await cluster.append(next, "last");
    await cluster.caughtUp(next);
    assert.ok(told.size > 10, `${told.size} were answered`);
    for (const server of cluster.servers) {
      const held = await cluster.readAll(server);
      for (const [offset, value] of told) assert.equal(held[offset], value, `offset ${offset}`);
    }
  });

  test("G6: a repeated deletion is not applied before it is committed", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    await cluster.wait(Promise.all(appendAll(leader, numbered("v", 5))));
    cluster.isolate(leader.id);
    const told: string[] = [];
    const rule = { retentionBytes: 5, retentionMs: 6 };
    for (let i = 0; i < 2; i++) {
      const { running } = leader;
      for (const asked of [
        running.retention.removeBefore(DEFAULT_TARGET, 3),
        running.retention.set(rule),
      ]) {
        asked.then(
          () => told.push("done"),
          () => told.push("failed"),
        );
      }
      await cluster.run(20);
    }
    assert.deepEqual(told, [], "no other replica has received it");
    await cluster.until(() => told.length === 4);
    assert.deepEqual(new Set(told), new Set(["failed"]));
  });

  test("B17: of appends during the deletion of old segments are assigned once, and no record is lost", async () => {
    await using cluster = await Cluster.start();
    const leader = await cluster.leader();
    const { running } = leader;
    const values = numbered("v", 240);
    const answers: Promise<AppendResponse>[] = [];
    const deletions: Promise<void>[] = [];
    for (const [i, value] of values.entries()) {
      answers.push(running.appends.append({ value: bytesOf(`${value} ${"x".repeat(100)}`) }));
      if (i % 20 === 19) {
        await cluster.run(3);
        deletions.push(
          running.retention.removeBefore(DEFAULT_TARGET, running.partitions.default.highWatermark),
        );
      }
    }
    const told = await cluster.wait(Promise.all(answers));
    await cluster.wait(Promise.all(deletions));
    assert.deepEqual(
      told.map(({ baseOffset }) => baseOffset),
      values.map((_, i) => i),
    );
    await cluster.caughtUp(leader);
    const { lowestOffset } = running.partitions.default;
    assert.ok(lowestOffset > 100, `it begins at ${lowestOffset}`);
    for (const server of cluster.servers) {
      assert.equal(server.running.partitions.default.lowestOffset, lowestOffset);
      const held = await cluster.readAll(server);
      assert.deepEqual(
        held.map((value) => value.split(" x")[0]),
        values.slice(lowestOffset),
      );
    }
  });
});
