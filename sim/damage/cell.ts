/** One cell of the damage matrix: it damages one file of a server, and then uses the cluster. */
import assert from "node:assert/strict";
import {
  decodeBatch,
  DEFAULT_TOPIC,
  encodeBatch,
  errorText,
  hasCode,
  isMarkerBatch,
  withFetches,
} from "../../src/base/index.ts";
import { ProducerTable, recordsAt } from "../../src/cluster/replica/index.ts";
import type { Replica } from "../../src/cluster/replica/index.ts";
import { Downloads, planRestore, restoreLog, runBackup } from "../../src/storage/archive/index.ts";
import { MemoryStore } from "../../src/storage/archive/testing/memory-store.ts";
import { decodeSide, Log } from "../../src/storage/log/index.ts";
import { FaultDisk } from "../disk/index.ts";
import { isSortedSegment } from "../replica/sorted-chunks.ts";
import { BULK, DELETED, INTERLEAVED, LARGE_BYTES, LIVE_TOPICS, ORDERS, PLACES } from "./history.ts";
import type { History, Place, Written } from "./history.ts";
import { DIRECTORY, type Server, Site } from "./site.ts";

const CELL_MS_MAX = 600_000;
/** The work that follows a start has ended by then, and the scrub has not reached the small files. */
const START_MS = 5_000;
const SIDE_HEAD_BYTES = 144;
const FENCE_BYTES = 64;
const BLOCK_BYTES = 4_096;
const DIRECTORY_BYTES_AT = FENCE_BYTES + 12;
const DIRECTORY_AT = FENCE_BYTES + 32;
const COLD_FILE = "cold.list";
const READ_BYTES = 1 << 20;
/** The other topics have 10 kB less than this. One segment that keeps its record of `bulk` would exceed it. */
const FREED_BYTES_MAX = { unsorted: 20_000, sorted: 66_000 };
const FILLER = encodeBatch([{ value: Buffer.alloc(LARGE_BYTES) }], { nowMs: 1 });

type Extension = "log" | "index" | "time" | "parts" | "side" | "kept" | "newest";

export type Harm =
  | "a flipped bit"
  | "a flipped bit in its head"
  | "a flipped bit in a deleted record"
  | "a flipped bit in a run"
  | "a flipped bit in a range fence"
  | "a flipped bit in a directory"
  | "a flipped bit in a skeleton"
  | "a zeroed first block"
  | "a zeroed block in a run"
  | "truncated"
  | "cut inside a run"
  | "its last fence cut off"
  | "missing";

const DAMAGED_TOPICS: Partial<Record<Harm, string>> = {
  "a flipped bit in a deleted record": DELETED,
  "a flipped bit in a run": INTERLEAVED[0],
  "a zeroed block in a run": INTERLEAVED[0],
  "cut inside a run": INTERLEAVED[1],
};

/** The damaged byte, unless it is in a record or in the middle of the file. A sorted file has one chunk. */
const POSITIONS: Partial<Record<Harm, (file: Buffer) => number>> = {
  "a flipped bit in its head": () => SIDE_HEAD_BYTES / 4,
  "a flipped bit in a range fence": () => FENCE_BYTES / 4,
  "a flipped bit in a directory": () => DIRECTORY_AT,
  "a flipped bit in a skeleton": (file) => DIRECTORY_AT + file.readUInt32LE(DIRECTORY_BYTES_AT),
  "a zeroed first block": () => DIRECTORY_AT,
  "its last fence cut off": (file) => file.length - FENCE_BYTES,
};
const TRUNCATIONS: readonly Harm[] = ["truncated", "cut inside a run", "its last fence cut off"];

export interface Damage {
  readonly place: Place;
  readonly file: Extension | typeof COLD_FILE;
  readonly harm: Harm;
  /** Default: after a graceful shutdown. */
  readonly when?: "after a crash" | "while running";
}

/** What finds the damage: clients that read at once, or the checks in the background. */
export type Finder = "readers" | "scrub";

/** Reads the batches of a topic from an offset on. */
type Read = (topic: string, offset: number, maxBytes: number) => Promise<readonly Uint8Array[]>;

export class Cell {
  readonly #history: History;
  readonly #site: Site;
  readonly #damage: Damage | undefined;
  /** The live records without an intact copy. */
  #lost: readonly Written[] = [];
  #path = "";
  #intact: Uint8Array = new Uint8Array(0);
  #damaged: Uint8Array = new Uint8Array(0);
  #topics: readonly string[] = LIVE_TOPICS;

  constructor(history: History, damage?: Damage) {
    this.#history = history;
    this.#site = new Site(damage?.when === "after a crash" ? history.afterCrash : history.snapshot);
    this.#damage = damage;
  }

  run(finder: Finder): Promise<void> {
    const site = this.#site;
    const read = (): Promise<void> => this.#readAt(site.first);
    const settle = (): Promise<void> => this.#untilRepairedOrNamed();
    return site.play(async () => {
      const damage = this.#damage;
      if (damage !== undefined && damage.when !== "while running") this.#inflict(damage);
      if (this.#refusesToStart) {
        return assert.rejects(site.startAll(), /the segment before index \d+ is missing/);
      }
      await this.#step("start", () => site.startAll());
      if (damage?.when === "while running") {
        await site.sleep(START_MS);
        this.#inflict(damage);
      }
      if (finder === "readers") await this.#step("first read", read);
      await this.#step("repair", settle);
      await this.#step("read", read);
      await this.#step("election", () => site.lead());
      if (this.#lost.length === 0) {
        await this.#step("backup", () => this.#backUp());
        await this.#step("join", () => this.#join());
        await this.#step("freeing", () => this.#free());
      }
      await this.#step("restart", async () => {
        await site.stop(site.first);
        await site.start(site.first);
        await read();
      });
    }, CELL_MS_MAX);
  }

  /** Nothing shows how many entries the file had, so a single server must not hand out their offsets again. */
  get #refusesToStart(): boolean {
    const { file, harm, when } = this.#damage ?? {};
    const isAlone = this.#history.snapshot.servers === 1;
    return isAlone && file === "log" && harm === "missing" && when === "after a crash";
  }

  async #step(name: string, work: () => Promise<void>): Promise<void> {
    await work().catch((cause: unknown) => {
      throw new Error(`${name}: ${errorText(cause)}${this.#site.complaints}`, { cause });
    });
  }

  #inflict({ place, file, harm }: Damage): void {
    const { firstIndexes, records, snapshot } = this.#history;
    const { files, disk } = this.#site.first;
    const nameOf = (of: Place, extension: Extension): string =>
      fileName(firstIndexes[of], extension);
    const at = PLACES.indexOf(place);
    const isCold = snapshot.isTiered && at < PLACES.length - 2;
    assert.equal(files.has(nameOf(place, "log")), !isCold, "whether the segment is local");
    const next = PLACES[at + 1];
    const nextSide = next && decodeSide(files.get(nameOf(next, "side")) ?? assert.fail(next));
    assert.equal(nextSide?.followsSparse === true, place === "sparse", "whether it is sparse");

    const name = file === COLD_FILE ? file : nameOf(place, file);
    const path = (this.#path = `${DIRECTORY}/${name}`);
    const intact = Buffer.from(files.get(name) ?? assert.fail(`${path} does not exist`));
    this.#intact = intact;
    const inSegment = records.filter((each) => each.place === place);
    // In a `.log` file, this is behind the transactions, whose records also depend on their markers.
    const topic = DAMAGED_TOPICS[harm] ?? DEFAULT_TOPIC;
    const { value } = inSegment.findLast((each) => each.topic === topic) as Written;
    const body = file === "side" ? SIDE_HEAD_BYTES : 0;
    const middle = file === "log" ? intact.indexOf(value) : (body + intact.length) >>> 1;
    const position = POSITIONS[harm]?.(intact) ?? middle;
    if (file === "log" && place !== "active") {
      assert.equal(isSortedSegment(intact), snapshot.isSorted, "whether it is sorted");
    }
    assert.ok(position > 0, `${path} has no ${value}`);
    const block = Math.floor(position / BLOCK_BYTES);
    if (harm === "missing") disk.medium.remove(path);
    else if (TRUNCATIONS.includes(harm)) disk.medium.resize(path, position);
    else if (harm.startsWith("a zeroed")) disk.medium.zeroBlock(path, block);
    else disk.medium.flipBit(path, 8 * position);
    const left = Buffer.from(this.#site.first.files.get(name) ?? []);
    assert.ok(!left.equals(intact), `${path} has not changed`);
    this.#damaged = left;

    if (file !== "log" || snapshot.servers > 1 || snapshot.isTiered) return;
    this.#lost = inSegment.filter((each) => each.topic !== DELETED && !left.includes(each.value));
  }

  /** Only the loss of live records may stay, and the status must then name the file. */
  async #untilRepairedOrNamed(): Promise<void> {
    const site = this.#site;
    const damage = this.#damage;
    if (damage === undefined) return;
    if (this.#lost.length > 0) {
      return site.until(`the status names ${this.#path}`, () =>
        site.first.log.repairs.damagedFiles.includes(this.#path),
      );
    }
    await site.until(`${this.#path} is repaired`, () => this.#isRepaired(damage));
    // This would also start a repair, so it comes last.
    assert.deepEqual([...(await site.first.log.repairs.verify()).keys()], []);
  }

  /** Looks at the files, because a server that has not noticed the damage reports none. */
  #isRepaired({ file, place }: Damage): boolean {
    const { disk, log, replica } = this.#site.first;
    const { medium } = disk;
    if (replica.status.damaged || log.repairs.damagedFiles.length > 0) return false;
    const index = this.#history.firstIndexes[place];
    const has = (extension: Extension): boolean =>
      medium.has(`${DIRECTORY}/${fileName(index, extension)}`);
    // A merge has joined the segment with the previous one.
    if (!has("log") && !has("index") && !has("side")) return true;
    // A server that has joined from the archive has no `.newest` files either, so that is a valid state.
    if (file === "newest") return !medium.has(this.#path);
    // The active segment has its indexes in memory.
    if (place === "active" && file !== "log" && file !== "side") return !medium.has(this.#path);
    // An eviction can follow a repair at once.
    if (!medium.has(this.#path)) return file === "log" && log.tiering.isCold(index, index);
    const bytes = Buffer.from(medium.bytes(this.#path));
    if (bytes.equals(this.#damaged)) return false;
    if (file === "side") {
      const { state } = decodeSide(bytes) ?? assert.fail("the new file is damaged");
      // The state before a sparse segment is never replayed, so the first one can do with a placeholder.
      const mayDiffer = place === "first" && log.entries.isSparseAt(index);
      if (!mayDiffer) assert.deepEqual([...state], [...(decodeSide(this.#intact)?.state ?? [])]);
      return true;
    }
    if (file === COLD_FILE) {
      return bytes.subarray(0, bytes.length / 2).equals(bytes.subarray(bytes.length / 2));
    }
    // A segment that was fetched back and evicted again has other positions, and so other indexes.
    const isEvictedAgain = log.tiering.status.evictions > 0 && log.tiering.isCold(index, index);
    return file === "log" || bytes.equals(this.#intact) || isEvictedAgain;
  }

  async #readAt({ replica }: Server): Promise<void> {
    const site = this.#site;
    const patiently = <T>(read: () => Promise<T>): Promise<T> =>
      site.retry(
        () => withFetches(read),
        (error) => hasCode(error, "UNAVAILABLE"),
      );
    await patiently(() => replica.readBarrier());
    await this.#compare((topic, offset, maxBytes) =>
      patiently(() => readerOf(replica, topic).read(offset, maxBytes)),
    );
    for (const place of PLACES) {
      for (const topic of [DEFAULT_TOPIC, ORDERS]) {
        const isIn = (each: Written): boolean => each.place === place && each.topic === topic;
        const { offset, sinceMs, value } = this.#live.findLast(isIn) as Written;
        const found = await patiently(() => readerOf(replica, topic).offsetAtTime(sinceMs)).catch(
          (error: unknown) => {
            // A search cannot know the times of lost records that it passes.
            if (this.#lost.length > 0 && hasCode(error, "DATA_LOSS")) return offset;
            throw error;
          },
        );
        assert.equal(found, offset, `the search for the time of ${value} finds ${found}`);
      }
    }
  }

  get #live(): Written[] {
    return this.#history.records.filter(({ topic }) => this.#topics.includes(topic));
  }

  /** Reads each record by its offset. The first read of a topic continues as far as it can. */
  async #compare(read: Read): Promise<void> {
    const live = this.#live;
    for (const record of live) {
      const { topic, offset, isAborted } = record;
      const what = `offset ${offset} of ${topic} (${record.place})`;
      if (this.#lost.includes(record)) {
        await assert.rejects(read(topic, offset, 1), { code: "DATA_LOSS" }, `${what} is not lost`);
        continue;
      }
      const maxBytes = record === live.find((each) => each.topic === topic) ? READ_BYTES : 1;
      const batches = await read(topic, offset, maxBytes).catch((cause: unknown) => {
        throw new Error(`${what}: ${errorText(cause)}`, { cause });
      });
      const found = batches
        .filter((batch) => !isMarkerBatch(batch))
        .flatMap((batch) => decodeBatch(batch))
        .map((each) => ({ offset: each.offset, value: Buffer.from(each.value ?? []).toString() }));
      const expected = live
        .filter((each) => each.topic === topic && each.offset >= offset && !each.isAborted)
        .slice(0, Math.max(found.length, isAborted ? 0 : 1))
        .map((each) => ({ offset: each.offset, value: each.value }));
      assert.deepEqual(found, expected, `a read from ${what} returns other records`);
    }
  }

  async #backUp(): Promise<void> {
    const site = this.#site;
    const { first, random } = site;
    const { clock } = first.process;
    const ports = { store: new MemoryStore(), clock, random };
    const { gaps } = await runBackup({ ...ports, source: first.source });
    assert.deepEqual(gaps, []);
    const access = { ...ports, store: Downloads.of(ports) };
    const plan = await planRestore({ ...access, target: { kind: "end" } });
    const disk = new FaultDisk({ random, callsMax: 0 });
    await disk.makeDirectory(DIRECTORY);
    const state = new ProducerTable();
    await using log = await Log.open({ directory: DIRECTORY, disk, clock, random, state });
    await restoreLog({ ...access, plan, log, continuesArchive: false });
    await log.startAsOf(plan.index);
    await this.#compare((topic, offset, maxBytes) => {
      const found = log.committedTopics.table.named(topic)?.partitions[0];
      const reader = found === undefined ? log.records : log.records.partition(found);
      const limitOffset = found?.stableOffset ?? log.nextOffset;
      return reader.readBatches(offset, { maxBytes, limitOffset });
    });
  }

  /** The new server leaves again, so that a single server gets no source for repairs. */
  async #join(): Promise<void> {
    const site = this.#site;
    const { members } = site.first.replica;
    const added = site.add();
    await site.start(added);
    await members.addLearner({ replicaId: added.id, name: added.name });
    await this.#readAt(added);
    await members.remove(added.id);
    await site.stop(added);
  }

  async #free(): Promise<void> {
    const site = this.#site;
    const { replica, log } = site.first;
    // This closes the segment that was active, and lets it be evicted.
    for (let i = 0; i < 2; i++) {
      await replica.appends.appendBatch(FILLER, { to: { topic: BULK, partition: 0 } });
    }
    await replica.appends.changeTopic({ kind: "delete", name: BULK });
    this.#topics = LIVE_TOPICS.filter((topic) => topic !== BULK);
    const bytesMax = LARGE_BYTES + FREED_BYTES_MAX[site.shape.isSorted ? "sorted" : "unsorted"];
    await site.retry(async () => {
      await log.retention.reclaim.run();
      const { localBytes, coldBytes } = log.tiering.status;
      if (localBytes + coldBytes > bytesMax) {
        throw new Error(`${localBytes} local and ${coldBytes} cold bytes are left`);
      }
    });
    await this.#readAt(site.first);
  }
}

function readerOf(replica: Replica, topic: string): ReturnType<Replica["reader"]> {
  if (topic === DEFAULT_TOPIC) return replica.reader();
  return replica.reader(recordsAt(replica, { topic, partition: 0 }) ?? assert.fail(`no ${topic}`));
}

function fileName(firstIndex: number, extension: Extension): string {
  return `${String(firstIndex).padStart(20, "0")}.${extension}`;
}
