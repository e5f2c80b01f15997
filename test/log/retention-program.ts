/** Quiet topics with retention limits beside random other work, and a model of what each must keep. */
import assert from "node:assert/strict";
import type { FaultDisk } from "../../sim/disk/index.ts";
import {
  below,
  encodeBatch,
  ENTRY_TYPE,
  GROUPS_TOPIC,
  seededRandom,
  silentObserver,
} from "../../src/base/index.ts";
import type { Clock, Random } from "../../src/base/index.ts";
import { Retention, type RetentionDeps } from "../../src/cluster/replica/retention.ts";
import { decodeSide } from "../../src/storage/log/format/side-file.ts";
import { encodeLogStart, encodeParts } from "../../src/storage/log/index.ts";
import type { Log, LogStart } from "../../src/storage/log/index.ts";
import { readReplaceable, writeSide } from "../../src/storage/log/segment/segment-files.ts";
import {
  MemoryArchive,
  recordsOf,
  settle,
  valuesOf,
} from "../../src/storage/log/testing/tiered-log.ts";
import { newLog, reopen, rigOf, SEGMENT_BYTES } from "./sparse-rig.ts";
import type { TransactionRig } from "./transaction-rig.ts";
import { DIRECTORY } from "./workload.ts";

export const QUIET_TOPICS: readonly string[] = ["default", "quiet"];
const PASSES_MAX = 100;

export interface Limits {
  readonly retentionBytes: number;
  readonly retentionMs: number;
}

/** A batch with one record. */
interface Appended {
  readonly topic: string;
  readonly bytes: number;
  readonly atMs: number;
}

type Proposal =
  | { readonly kind: "logStart"; readonly plan: () => LogStart }
  | { readonly kind: "removal"; readonly payload: Uint8Array };

export class RetentionProgram {
  readonly rig: TransactionRig;
  readonly archive: MemoryArchive;
  readonly random: Random;
  disk: FaultDisk;
  readonly #limits: Limits;
  readonly #appended: Appended[] = [];
  /** It runs no timer, so only the program starts background work. */
  readonly #clock: Clock = {
    now: () => this.rig.nowMs,
    monotonic: () => this.rig.nowMs,
    after: () => () => undefined,
  };

  private constructor(
    opened: { readonly disk: FaultDisk; readonly log: Log },
    archive: MemoryArchive,
    seed: number,
    limits: Limits,
  ) {
    this.disk = opened.disk;
    this.rig = rigOf(opened.log);
    this.archive = archive;
    this.random = seededRandom(seed);
    this.#limits = limits;
  }

  /** Both quiet topics get the limits. */
  static async start(seed: number, limits: Limits): Promise<RetentionProgram> {
    const opened = await newLog();
    const program = new RetentionProgram(opened, await MemoryArchive.of(opened.log), seed, limits);
    program.rig.create(GROUPS_TOPIC);
    program.rig.create("quiet", 1, {
      "retention.bytes": `${limits.retentionBytes}`,
      "retention.ms": `${limits.retentionMs}`,
    });
    await program.restart("clean");
    const plan = (): LogStart => ({ ...program.log.control.logStart, ...limits });
    await program.#propose({ kind: "logStart", plan });
    return program;
  }

  get log(): Log {
    return this.rig.log;
  }

  /** Appends one record to each quiet topic. */
  async produce(valueBytes: number): Promise<void> {
    const { rig, log } = this;
    for (const topic of QUIET_TOPICS) {
      const baseOffset = this.#batchesOf(topic).length;
      const value = Buffer.from(`${baseOffset}`.padEnd(valueBytes));
      const batch = encodeBatch([{ value }], { nowMs: 1, baseOffset, leaderEpoch: 1 });
      const topicId = log.topics.named(topic)?.id;
      if (topicId === undefined) rig.put(ENTRY_TYPE.records, batch);
      else rig.put(ENTRY_TYPE.topicRecords, encodeParts([{ topicId, partition: 0, batch }]));
      this.#appended.push({ topic, bytes: batch.length, atMs: log.lastAppendedAt });
    }
    await this.#commit();
  }

  /** Appends a burst of one kind of entries that belong to no quiet topic. Each write has a fence. */
  async addNoise(): Promise<void> {
    const { rig, random } = this;
    const kinds: (() => void)[] = [
      () => rig.produce(undefined, "busy/0", 1, 1),
      () => rig.produce(undefined, "busy/0", 1, 1_500),
      () => rig.produce(undefined, `${GROUPS_TOPIC}/0`),
      () => rig.create("replaced", 1, { note: "x".repeat(900) }),
      () => {
        rig.produce("writer", "busy/0");
        rig.end("writer", below(random, 2) === 0 ? "commit" : "abort");
      },
      () => {
        rig.term += 1;
        rig.put(ENTRY_TYPE.noop, new Uint8Array(0));
      },
      () => {
        const { nextOffset } = rig.at("busy/0");
        rig.produce(undefined, "busy/0");
        rig.erase("busy/0", nextOffset, nextOffset + 1);
      },
    ];
    const append = kinds[below(random, kinds.length)] ?? assert.fail();
    for (let left = 1 + below(random, 16); left > 0; left--) {
      append();
      await this.log.sync();
    }
    await this.#commit();
  }

  /** A new leader truncates a batch of `default` that alone would reach the limit. */
  async loseUncommitted(): Promise<void> {
    const { rig, log } = this;
    const records = [{ value: new Uint8Array(this.#limits.retentionBytes) }];
    rig.put(ENTRY_TYPE.records, encodeBatch(records, { nowMs: 1, baseOffset: log.nextOffset }));
    await rig.truncate(log.lastIndex);
    rig.term += 1;
  }

  /** Removes the noise. Returns whether segments were merged. */
  async merge(): Promise<boolean> {
    for (const place of ["busy/0", `${GROUPS_TOPIC}/0`] as const) {
      this.rig.produce(undefined, place);
      this.rig.removeBefore(place, this.rig.at(place).nextOffset);
    }
    await this.#commit();
    const { segmentCount } = this.log.entries;
    await this.log.retention.reclaim.run();
    return this.log.entries.segmentCount < segmentCount;
  }

  /** Returns whether segments are cold. */
  async evict(): Promise<boolean> {
    await settle(this.log);
    return this.log.tiering.status.coldSegments > 0;
  }

  /** With "upgrade", the `.side` files lose their counts, like those of release 0.5.0. */
  async restart(kind: "clean" | "killed" | "upgrade"): Promise<void> {
    await this.#commit();
    if (kind === "killed") this.disk = this.disk.kill("all");
    else await this.log.close();
    for (const name of kind === "upgrade" ? await this.disk.list(DIRECTORY) : []) {
      if (!name.endsWith(".side")) continue;
      const path = `${DIRECTORY}/${name}`;
      const side = decodeSide((await readReplaceable(this.disk, path)) ?? assert.fail());
      await writeSide(this.disk, path, {
        ...(side ?? assert.fail()),
        previousDefaultBytes: undefined,
      });
    }
    await reopen(this.rig, this.disk, { clock: this.#clock });
    await this.#commit();
    this.log.retention.reclaim.start();
    this.log.tiering.start({ source: this.archive, localBytes: 1 });
  }

  /** Runs a leader's retention until it has no work left, and checks that it has deleted nothing early. */
  async retain(): Promise<void> {
    const { log } = this;
    const retention = new Retention({
      log,
      clock: this.#clock,
      observer: silentObserver,
      appends: { isLeading: true, propose: (proposal: Proposal) => this.#propose(proposal) },
      trimMore: () => undefined,
    } as unknown as RetentionDeps);
    for (let passes = 0, lastIndex = 0; lastIndex < log.lastIndex; passes++) {
      assert.ok(passes < PASSES_MAX);
      lastIndex = log.lastIndex;
      await retention.look();
    }
    for (const topic of QUIET_TOPICS) {
      const deleted = this.#batchesOf(topic)[this.lowestOffsetOf(topic) - 1];
      if (deleted === undefined) continue;
      const ageMs = this.rig.nowMs - deleted.atMs;
      const keptBytes = this.#keptBytesOf(topic);
      assert.ok(
        ageMs > this.#limits.retentionMs || keptBytes >= this.#limits.retentionBytes,
        `${topic} has lost a record after ${ageMs} ms, and keeps only ${keptBytes} bytes`,
      );
    }
  }

  /** Each topic exceeds its size limit by less than a segment. */
  assertTrimmed(): void {
    for (const topic of QUIET_TOPICS) {
      const excessBytes = this.#keptBytesOf(topic) - this.#limits.retentionBytes;
      assert.ok(excessBytes < SEGMENT_BYTES, `${topic} is ${excessBytes} bytes too large`);
    }
  }

  async assertReadable(): Promise<void> {
    for (const topic of QUIET_TOPICS) {
      const values = this.#batchesOf(topic).map((_, offset) => `${offset}`);
      assert.deepEqual(await valuesOf(this.log, topic), values.slice(this.lowestOffsetOf(topic)));
    }
  }

  lowestOffsetOf(topic: string): number {
    return recordsOf(this.log, topic).lowestOffset;
  }

  #batchesOf(topic: string): Appended[] {
    return this.#appended.filter((each) => each.topic === topic);
  }

  #keptBytesOf(topic: string): number {
    const kept = this.#batchesOf(topic).slice(this.lowestOffsetOf(topic));
    return kept.reduce((sum, { bytes }) => sum + bytes, 0);
  }

  async #propose(proposal: Proposal): Promise<void> {
    if (proposal.kind === "removal") {
      this.rig.put(ENTRY_TYPE.removal, proposal.payload);
    } else {
      const { featureLevel } = this.rig.log.control;
      this.rig.put(ENTRY_TYPE.logStart, encodeLogStart(proposal.plan(), featureLevel));
    }
    await this.#commit();
  }

  /** Commits and archives all entries, and applies the log start. */
  async #commit(): Promise<void> {
    const { archive, log, rig } = this;
    await rig.commit();
    rig.nowMs = Math.max(rig.nowMs, log.lastAppendedAt);
    while (archive.endIndex <= log.lastIndex) {
      const added = await log.entries.read(archive.endIndex, { maxBytes: 100_000 });
      archive.entries = [...archive.entries, ...added];
    }
    await log.retention.startAt(log.control.logStart);
  }
}
