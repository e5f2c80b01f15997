/** One history of mixed traffic, stored in the plain and the sorted layout, and copies of it for tests to damage. */
import assert from "node:assert/strict";
import { FaultDisk } from "../../sim/disk/index.ts";
import { withRestoredFrames } from "../../sim/replica/sorted-chunks.ts";
import {
  below,
  decodeBatch,
  encodeBatch,
  ENTRY_TYPE,
  hasCode,
  seededRandom,
  silentObserver,
  SORTED_LEVEL,
} from "../../src/base/index.ts";
import type { Entry, Observer, Random } from "../../src/base/index.ts";
import { findTopicGaps } from "../../src/cli/offline/data-directory.ts";
import { FENCE_BYTES } from "../../src/storage/log/format/entry.ts";
import type { Log, LogOptions } from "../../src/storage/log/index.ts";
import { CHUNK_HEAD_BYTES, decodeDirectory } from "../../src/storage/log/sorted/chunk-format.ts";
import { literalsStart, piecesStart } from "../../src/storage/log/sorted/chunk-format.ts";
import { readChunkHead, runsStart } from "../../src/storage/log/sorted/chunk-format.ts";
import { copySliceOf } from "../../src/storage/log/sorted/chunk-metadata.ts";
import { entriesOf } from "../../src/storage/log/testing/tiered-log.ts";
import { PLACES, Services } from "./services.ts";
import type { Place } from "./transaction-rig.ts";
import { DIRECTORY, openOn, prepare } from "./workload.ts";

const SIZES = { segmentBytesMax: 280_000, sortedChunkBytes: 90_000 } as const;
const USED_PLACES = PLACES.slice(0, 9);
export const DEFAULT: Place = "default/0";
/** The segment that the tests damage. */
export const PATH = `${DIRECTORY}/${"1".padStart(20, "0")}.log`;
export const BLOCK_BYTES = 4_096;

/** `unprotected` is the sorted layout without the copies of the chunks' metadata, as release 0.7.0 wrote it. */
export type Layout = "plain" | "sorted" | "unprotected";
type Range = readonly [from: number, to: number];

export interface History {
  readonly files: Record<Layout, ReadonlyMap<string, Uint8Array>>;
  readonly entries: readonly Entry[];
  /** Each record as `<place offset>`, which its value begins with. */
  readonly records: ReadonlySet<string>;
  /** The byte ranges of each part of the sorted file. */
  readonly parts: ReturnType<typeof partsOf>;
}

let built: Promise<History> | undefined;

export function history(): Promise<History> {
  return (built ??= build());
}

async function build(): Promise<History> {
  const random = seededRandom(1);
  const services = await Services.start(SIZES, SORTED_LEVEL);
  const { rig, disk } = services;
  const records = new Set<string>();
  while (rig.log.entries.segmentCount < 3) {
    for (let left = 1 + below(random, 4); left > 0; left--) {
      const places = USED_PLACES.filter(() => below(random, 3) === 0);
      for (const place of places) records.add(`<${place} ${rig.at(place).nextOffset}>`);
      services.append(places, { bytes: 150 + below(random, 300) });
    }
    // Adjacent entries of `default` are literals, with no batch of a run between them.
    for (let left = below(random, 4); left > 0; left--) {
      const name = `<${DEFAULT} ${rig.log.nextOffset}>`;
      const options = { nowMs: 1, baseOffset: rig.log.nextOffset };
      records.add(name);
      rig.put(ENTRY_TYPE.records, encodeBatch([{ value: Buffer.from(name.padEnd(200)) }], options));
    }
    rig.term += Number(below(random, 10) === 0);
    await rig.commit();
  }
  const entries = await entriesOf(rig.log);
  await rig.log.close();
  const plain = filesOf(disk);
  const server = await Stored.open(plain);
  await server.log.retention.reclaim.run();
  await server.log.close();
  const sorted = filesOf(server.disk);
  const parts = partsOf(Buffer.from(sorted.get(PATH) ?? assert.fail()));
  assert.ok(parts.head.length > 2, "the file has several chunks");
  const file = Buffer.from(sorted.get(PATH) ?? assert.fail());
  for (const [from, to] of [...parts.copy, ...parts.trailer]) file.fill(0, from, to);
  const unprotected = new Map(sorted).set(PATH, file);
  return { files: { plain, sorted, unprotected }, entries, records, parts };
}

function filesOf({ medium }: FaultDisk): Map<string, Uint8Array> {
  const paths = medium.names(DIRECTORY).map((name) => `${DIRECTORY}/${name}`);
  return new Map(paths.map((path) => [path, Uint8Array.from(medium.bytes(path))]));
}

export function partsOf(file: Buffer) {
  const none = (): Range[] => [];
  const parts = {
    ...{ "range fence": none(), head: none(), directory: none(), pieces: none() },
    ...{ literals: none(), batches: none(), places: none(), padding: none() },
    ...{ copy: none(), trailer: none(), "last fence": none() },
  };
  let start = FENCE_BYTES;
  while (start < file.length) {
    const chunk = file.subarray(start);
    const head = readChunkHead(chunk, 0) ?? assert.fail("a range is not sorted");
    const runs = decodeDirectory(head, chunk.subarray(CHUNK_HEAD_BYTES, piecesStart(head))) ?? [];
    const add = (part: keyof typeof parts, from: number, to: number): void =>
      void parts[part].push([start + from, start + to]);
    add("range fence", -FENCE_BYTES, 0);
    add("head", 0, CHUNK_HEAD_BYTES);
    add("directory", CHUNK_HEAD_BYTES, piecesStart(head));
    add("pieces", piecesStart(head), literalsStart(head));
    add("literals", literalsStart(head), runsStart(head));
    for (const { position, batchBytes, sizeBytes } of runs) {
      add("batches", position, position + batchBytes);
      add("places", position + batchBytes, position + sizeBytes);
    }
    const { position, sizeBytes } = runs.at(-1) ?? assert.fail();
    const copy = copySliceOf(head);
    add("padding", position + sizeBytes, copy.from);
    add("copy", copy.from, copy.to);
    add("trailer", copy.to, head.sizeBytes);
    start += head.sizeBytes + FENCE_BYTES;
  }
  parts["last fence"].push([file.length - FENCE_BYTES, file.length]);
  return parts;
}

export function positionIn(ranges: readonly Range[], random: Random): number {
  const [from, to] = ranges[below(random, ranges.length)] ?? assert.fail();
  return from + below(random, to - from);
}

/** The records of the entries that have a batch or a literal in a byte range of the sorted file. */
export function recordsIn({ files, parts }: History, [from, to]: Range): Set<string> {
  const intact = files.sorted.get(PATH) ?? assert.fail();
  const marked = Uint8Array.from(intact);
  for (const [start, end] of [...parts.literals, ...parts.batches]) {
    for (let at = Math.max(from, start); at < Math.min(to, end); at++) {
      marked[at] = ~(marked[at] ?? 0);
    }
  }
  const before = Buffer.from(withRestoredFrames(intact));
  const after = Buffer.from(withRestoredFrames(marked));
  const names = new Set<string>();
  for (let at = 0, end; at < before.length; at = end) {
    end = at + 8 + before.readUInt32LE(at);
    if (before.subarray(at, end).equals(after.subarray(at, end))) continue;
    for (const [name] of before.toString("latin1", at, end).matchAll(/<\w+\/\d+ \d+>/g)) {
      names.add(name);
    }
  }
  return names;
}

/** A single server's log on its own copy of the files. */
export class Stored {
  readonly disk: FaultDisk = new FaultDisk({ random: seededRandom(1), callsMax: 0 });
  /** The warnings and errors that it has logged. */
  readonly events: string[] = [];
  log!: Log;

  static async open(
    files: ReadonlyMap<string, Uint8Array>,
    damage?: (disk: FaultDisk) => void,
    options: Partial<LogOptions> = {},
  ): Promise<Stored> {
    const stored = new Stored();
    await prepare(stored.disk);
    for (const [path, bytes] of files) stored.disk.medium.load(path, Uint8Array.from(bytes));
    damage?.(stored.disk);
    await stored.#start(options);
    return stored;
  }

  async #start(options: Partial<LogOptions>): Promise<void> {
    const observer: Observer = {
      ...silentObserver,
      log: (level, event) => {
        if (level === "warn" || level === "error") this.events.push(event);
      },
    };
    this.log = await openOn(this.disk, { ...SIZES, observer, ...options });
    await this.log.startAsOf(this.log.lastIndex);
    this.log.setCommitIndex(this.log.lastIndex);
  }

  async restart(options: Partial<LogOptions> = {}): Promise<void> {
    await this.log.close();
    await this.#start(options);
  }

  /** Reads everything as a client does, checks the values, and returns the records that cannot be read. */
  async unreadable(): Promise<Set<string>> {
    const { log } = this;
    const lost = new Set<string>();
    for (const place of [DEFAULT, ...USED_PLACES]) {
      const partition = this.partition(place);
      const reads = partition === undefined ? log.records : log.records.partition(partition);
      const limitOffset = partition?.nextOffset ?? log.nextOffset;
      for (let next = reads.lowestOffset; next < limitOffset;) {
        try {
          const batches = await reads.readBatches(next, { maxBytes: 1e6, limitOffset });
          assert.ok(batches.length > 0);
          for (const { offset, value } of batches.flatMap((batch) => decodeBatch(batch))) {
            assert.equal(offset, next);
            assert.equal(
              Buffer.from(value ?? [])
                .toString()
                .trim(),
              `<${place} ${next++}>`,
            );
          }
        } catch (error) {
          if (!hasCode(error, "DATA_LOSS")) throw error;
          const end = Math.max(next + 1, Number(error.details["to_offset"]));
          while (next < end) lost.add(`<${place} ${next++}>`);
        }
      }
    }
    return lost;
  }

  /** The records that `proglog log verify` lists as lost. */
  async listedAsLost(): Promise<Set<string>> {
    const ranges = [...(await this.log.repairs.verify()).values()].flat();
    const gaps = [
      ...ranges.map((range) => ({ ...range, topic: "default", partition: 0 })),
      ...(await findTopicGaps(this.log, new AbortController().signal)),
    ];
    const lost = new Set<string>();
    for (const { topic, partition, fromOffset, toOffset } of gaps) {
      for (let at = fromOffset; at < toOffset; at++) lost.add(`<${topic}/${partition} ${at}>`);
    }
    return lost;
  }

  /** Undefined for `default`. */
  partition(place: string) {
    const [name = "", number] = place.split("/");
    return this.log.committedTopics.table.named(name)?.partitions[Number(number)];
  }

  async assertWhole(): Promise<void> {
    assert.deepEqual([...(await this.log.repairs.verify()).keys()], []);
    assert.deepEqual([...(await this.unreadable())], []);
    await entriesOf(this.log);
  }
}
