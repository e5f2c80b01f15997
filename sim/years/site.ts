import type { TopicPartition } from "../../src/base/index.ts";
import { recordsAt } from "../../src/cluster/replica/index.ts";
import { keyOf } from "../../src/storage/archive/packs/row.ts";
import { Bucket, NO_STORE_FAULTS } from "../archive/bucket.ts";
import { TOPICS } from "../compaction/ledger.ts";
import type { Mixture } from "../compaction/mixture.ts";
import { CompactionRun } from "../compaction/run.ts";
import type { Server } from "../compaction/server.ts";
import { Stage } from "../compaction/stage.ts";
import { FORMER } from "../compaction/writers.ts";
import { Objects } from "../tiering/objects.ts";
import { Tier } from "../tiering/tier.ts";
import type { World } from "../world/index.ts";

export const BUSY: TopicPartition = { topic: TOPICS.busy, partition: 0 };
export const ARCHIVE_RETENTION_MS = 1_500;
const BUSY_RETENTION_MS = 2_000;
const LOOK_MS = 200;
/** It allows for the longest backoff of the archive's writer. */
const SETTLE_MS = 60_000;

/** Where old entries are: only on the disks, also in an archive, or mostly there. */
export type Storage = "disks" | "archive" | "tiering";

/** Servers with a permanent record and a busy topic, and the steps that storms and scripts share. */
export class YearsSite extends CompactionRun {
  readonly storage: Storage;
  readonly objects: Objects;
  readonly bucket: Bucket;
  /** By the number of the machine less one. Empty without an archive. */
  readonly tiers: readonly Tier[];

  constructor(world: World, replicas: number, mixture: Mixture, storage: Storage) {
    const objects = new Objects(world.random("objects"));
    const bucket = new Bucket(world, "bucket", NO_STORE_FAULTS, objects.store);
    const tiers: Tier[] = [];
    const options = {
      bucket,
      localBytes: storage === "tiering" ? 8_192 : 0,
      retentionMs: ARCHIVE_RETENTION_MS,
      limits: {},
      beginsTiering: () => storage === "tiering",
      onDiskCall: () => undefined,
      count: (name: string) => this.stage.count(name),
    };
    const tierOf: ConstructorParameters<typeof Stage>[3] = (machine) =>
      (tiers[machine.number - 1] = new Tier(machine, options));
    // Merges and packs give way to the event loop between their steps, so it runs after every event.
    super(new Stage(world, replicas, mixture, storage === "disks" ? undefined : tierOf), true);
    this.storage = storage;
    this.objects = objects;
    this.bucket = bucket;
    this.tiers = tiers;
    this.stage.ledger.onForgotten = (values) => {
      // Others are only waiting to be deleted.
      const listed = new Set(objects.head?.rows.map(keyOf));
      const found = objects.withValue(values, (key) => listed.has(key));
      if (found !== undefined) this.stage.report("Y4", `${found}, whose range is forgotten`);
    };
  }

  get isSound(): boolean {
    return this.play.violations.length === 0;
  }

  get members(): Server[] {
    const members = this.stage.cluster.members();
    return this.stage.servers.filter(({ machine }) => members.includes(machine));
  }

  get follower(): Server {
    return this.members.find((server) => server !== this.stage.leader) as Server;
  }

  /** Appends the permanent record, and creates the busy topic. */
  async begin(): Promise<void> {
    await this.append(FORMER);
    const settings = { "retention.ms": String(BUSY_RETENTION_MS) };
    await this.repeat("the busy topic is created", () =>
      this.stage.atLeader(async ({ replica }) => {
        if (replica.topicTable.named(BUSY.topic) !== undefined) return true;
        await replica.appends.changeTopic({
          kind: "create",
          name: BUSY.topic,
          partitions: 1,
          settings,
        });
        return true;
      }),
    );
  }

  /** Appends batches of one record at the same time, and repeats that until all are acknowledged. */
  async append(to: TopicPartition, count = 1, bytes = 0): Promise<void> {
    const { writers } = this;
    await this.repeat(`an append to ${to.topic} commits`, async () => {
      const appends = Array.from({ length: count }, () =>
        writers.append(to, [writers.value(0, bytes)]),
      );
      return !(await Promise.all(appends)).includes(false) || undefined;
    });
  }

  /** Removes the records of the busy topic sooner than its retention would, except for the last ones. */
  expire(kept = 0): Promise<boolean | undefined> {
    return this.stage.atLeader(async ({ replica }) => {
      const { lowestOffset = 0, highWatermark = 0 } = recordsAt(replica, BUSY) ?? {};
      if (highWatermark - kept > lowestOffset) {
        await replica.retention.removeBefore(BUSY, highWatermark - kept);
      }
      return true;
    });
  }

  /** Erases scattered records that have expired, and waits until the leader has forgotten a range. */
  async eraseAndForget(): Promise<void> {
    const { stage } = this;
    const { records, lowestOffset } = stage.ledger.named(BUSY);
    const forgotten = stage.counts["forgottenRanges"];
    const offsets = records.filter(
      ({ erasedIndex, offset }) => erasedIndex === Infinity && offset < lowestOffset,
    );
    for (let i = 0; i < (stage.mixture.crowdedRanges ?? 0); i++) {
      const from = offsets[Math.floor((i * offsets.length) / 3)]?.offset ?? 0;
      await this.erase(from);
    }
    await this.until("Y6", () =>
      stage.counts["forgottenRanges"] === forgotten ? "no range is forgotten" : undefined,
    );
  }

  /** One record of the busy topic. */
  async erase(from: number): Promise<void> {
    await this.repeat("a record is erased", () =>
      this.stage.atLeader(({ replica }) =>
        replica.eraser.eraseRecords(BUSY, { from, to: from + 1 }).then(() => true),
      ),
    );
  }

  /** The members that run learn what is committed, and make their merges. */
  async reclaimAll(): Promise<void> {
    const running = this.members.filter(({ machine }) => machine.isUp);
    const index = this.stage.ledger.index;
    await this.play.run(LOOK_MS, () =>
      running.every(({ machine }) => (machine.status?.commitIndex ?? 0) >= index),
    );
    await this.play.answer(Promise.all(running.map((server) => this.operator.reclaim(server))));
  }

  untilAgreed(): Promise<void> {
    return this.play.until("all members agree", () => this.stage.cluster.hasConverged(), SETTLE_MS);
  }

  /** Runs until `missing` returns nothing. Its last text is the message of the violation. */
  async until(
    rule: string,
    missing: () => Promise<string | undefined> | string | undefined,
    msMax = SETTLE_MS,
  ): Promise<void> {
    const { play, stage } = this;
    const endMs = stage.world.nowMs + msMax;
    while (this.isSound) {
      const what = await missing();
      if (what === undefined) return;
      const problems = this.tiers.flatMap(({ writer }) => writer?.status.problem ?? []);
      play.expect(rule, stage.world.nowMs < endMs, [what, ...problems].join("; "));
      await play.run(LOOK_MS);
    }
  }
}
