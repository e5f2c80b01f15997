/** A cluster whose logs have a few permanent records between many removed ones. */
import assert from "node:assert/strict";
import { decodeBatch, DEFAULT_TARGET, encodeBatch } from "../../src/base/index.ts";
import { isSkip } from "../../src/storage/log/index.ts";
import type { InstallSnapshot } from "../../src/cluster/raft/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import { hearing } from "../support/heard.ts";
import { bytesOf, Cluster, DIRECTORY, textOf } from "./cluster.ts";
import type { ClusterOptions, Server } from "./cluster.ts";

export const KEPT = { topic: "kept", partition: 0 };

export class SparseCluster implements AsyncDisposable {
  readonly heard = hearing();
  /** The values of the permanent records. */
  readonly kept: string[] = [];
  cluster!: Cluster;
  leader!: Server;
  follower!: Server;
  third!: Server;

  static async start(options: ClusterOptions = {}): Promise<SparseCluster> {
    const rig = new SparseCluster();
    const replica = { observer: rig.heard.observer, ...options.replica };
    const cluster = (rig.cluster = await Cluster.start({ ...options, replica }));
    const leader = (rig.leader = await cluster.leader());
    [rig.follower, rig.third] = cluster.servers.filter((each) => each !== leader) as [
      Server,
      Server,
    ];
    const { appends } = leader.running;
    await cluster.wait(appends.changeTopic({ kind: "create", name: KEPT.topic, settings: {} }));
    await cluster.caughtUp(leader);
    return rig;
  }

  /** Each round is a permanent record and four of `default`. Three rounds fill a segment. */
  async write(rounds: number, keptBytes = 100): Promise<void> {
    const { cluster, leader, kept } = this;
    for (let round = 0; round < rounds; round++) {
      const value = `kept ${kept.length} `.padEnd(keptBytes, "k");
      const batch = encodeBatch([{ value: bytesOf(value) }], { nowMs: 1 });
      await cluster.wait(leader.running.appends.appendBatch(batch, { to: KEPT }));
      kept.push(value);
      for (let i = 0; i < 4; i++) await cluster.append(leader, "v".repeat(100));
    }
  }

  /** Removes all records of `default`, and merges the logs of these servers. */
  async merge(...servers: Server[]): Promise<void> {
    const { cluster, leader } = this;
    const { retention, partitions } = leader.running;
    await cluster.wait(retention.removeBefore(DEFAULT_TARGET, partitions.default.highWatermark));
    await cluster.caughtUp(leader, ...servers.map(({ id }) => id));
    for (const server of servers) await cluster.wait(server.opened.retention.reclaim.run());
  }

  async hasSkips({ opened }: Server): Promise<boolean> {
    const { entries, lastIndex } = opened;
    for (let index = entries.firstIndex; index <= lastIndex; index++) {
      if ((await entries.read(index, { maxBytes: 1 })).some(isSkip)) return true;
    }
    return false;
  }

  /** The messages with pieces that were sent to a server. */
  piecesTo({ id }: Server): InstallSnapshot[] {
    return this.cluster.sent.flatMap((sent) =>
      sent.kind === "raft" &&
      sent.to === id &&
      sent.message.kind === "installSnapshot" &&
      sent.message.snapshot.pieceAfter !== undefined
        ? [sent.message]
        : [],
    );
  }

  count(event: string): number {
    return this.heard.events.filter((each) => each.event === event).length;
  }

  /** Overwrites some entries of a segment, and the fences between them. */
  damage({ disk }: Server, path: string, position: number, bytes = 600): void {
    disk.medium.overwrite(path, position, new Uint8Array(bytes));
  }

  async files({ disk }: Server, extension: string): Promise<string[]> {
    const names = (await disk.list(DIRECTORY)).filter((name) => name.endsWith(extension));
    return names.sort().map((name) => `${DIRECTORY}/${name}`);
  }

  /** Checks that a server catches up with one more append, and then has what the leader has. */
  async expectWhole(server: Server): Promise<void> {
    const { cluster, leader } = this;
    await cluster.append(leader, "more");
    await cluster.caughtUp(leader, server.id);
    await cluster.until(() => !server.running.status.damaged && !server.running.repair.isNeeded());
    const records = recordsAt(server.running, KEPT) ?? assert.fail("the topic is missing");
    const values: string[] = [];
    while (records.lowestOffset + values.length < records.highWatermark) {
      const read = server.running.reader(records).read(records.lowestOffset + values.length, 1e6);
      for (const batch of await cluster.wait(read)) {
        values.push(...decodeBatch(batch).map(({ value }) => textOf(value)));
      }
    }
    assert.deepEqual(values, this.kept);
    assert.deepEqual(await cluster.readAll(server), await cluster.readAll(leader));
    assert.deepEqual(server.opened.topics.encode(), leader.opened.topics.encode());
    assert.deepEqual(server.running.status.configuration, leader.running.status.configuration);
    const from = Math.max(server.opened.entries.firstIndex, leader.opened.entries.firstIndex);
    for (let index = from; index <= leader.running.consensus.commitIndex; index++) {
      assert.equal(
        await server.opened.entries.termAt(index),
        await leader.opened.entries.termAt(index),
      );
    }
    assert.equal(server.failure, undefined);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.cluster[Symbol.asyncDispose]();
  }
}
