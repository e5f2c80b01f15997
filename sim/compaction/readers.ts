/** L1, L2, L3 and L5: what the servers show of partitions, compared with the ledger. */
import { crc32 } from "node:zlib";
import { decodeConsumeBatchResponse } from "../../src/api/codecs/index.ts";
import { splitBatches, type TopicPartition, withFetches } from "../../src/base/index.ts";
import { BATCHES, type RecordFormat } from "../../src/server/service/tails/page.ts";
import type { TailSink, TailStream } from "../../src/server/service/tails/stream.ts";
import type { PartitionTails } from "../../src/server/service/tails/tails.ts";
import { tailsOf } from "../../src/server/service/targets.ts";
import { recordFactsOf, spanOf, type RecordFacts, type Span } from "./entries.ts";
import { isBlank, nameOf, type Partition, type Stored } from "./ledger.ts";
import type { Served, Server } from "./server.ts";
import { worldsError, type Stage } from "./stage.ts";

const READ_BYTES = [1, 600, 64 * 1_024] as const;
const SERVERS_OF_A_STREAM = 3;
/** Long enough for a switch to pass a reader. */
const PAUSE_MS_MAX = 1_200;
const NEVER = new AbortController().signal;

const RECORDS: RecordFormat = {
  kind: "records",
  encode: (cursor) => Buffer.from(JSON.stringify(recordFactsOf(cursor.record()))),
};

/** One read, or a chunk of a stream. */
interface Reading {
  readonly who: string;
  readonly of: Partition;
  /** The server's commit index before the read, and after it. */
  readonly fromIndex: number;
  readonly toIndex: number;
}

/** A client that reads from the start into a table, and continues at other servers. */
interface TableReader {
  readonly target: TopicPartition;
  readonly format: typeof RECORDS | typeof BATCHES;
  readonly table: Map<string, string>;
  /**
   * Undefined until a server has answered. `index` is the lowest commit index of the servers that it has read:
   * a reader that continues at a server which is behind is as far behind as that server.
   */
  begun: { readonly of: Partition; index: number; position: number } | undefined;
}

export class Readers {
  readonly #stage: Stage;
  /** The checksums of batches, by partition, its last change, and base offset. */
  readonly #checksums = new Map<string, number>();

  constructor(stage: Stage) {
    this.#stage = stage;
  }

  /** One read, from memory or from the disk; by default at a random offset. */
  async readOnce(server: Server, target: TopicPartition, at?: number): Promise<void> {
    const stage = this.#stage;
    await stage.ask(server, async (served) => {
      const tails = await open(served, target);
      const { lowestOffset, highWatermark } = tails.log;
      const offset =
        at ?? lowestOffset + stage.below(Math.max(0, highWatermark - lowestOffset) + 1);
      await this.#read(server, served, tails, offset, stage.pick(...READ_BYTES), stage.chance(0.5));
    });
  }

  /** Reads a partition from the disk of a server to its end. Undefined after an error. */
  readAll(server: Server, target: TopicPartition, timeoutMs: number): Promise<true | undefined> {
    const read = async (served: Served): Promise<true> => {
      const tails = await open(served, target);
      const reader: TableReader = { target, format: BATCHES, table: new Map(), begun: undefined };
      const begun = this.#begin(reader, server, served, tails);
      while (begun.position < tails.log.stableOffset) {
        const spans = await this.#read(server, served, tails, begun.position, 64 * 1_024, false);
        if (spans.length === 0) throw new Error(`a read at ${begun.position} is empty`);
        for (const span of spans) advance(reader, span);
      }
      this.#checkTable(reader);
      return true;
    };
    return this.#stage.ask(server, read, timeoutMs);
  }

  /** Streams from the start: first from this server, then from others. */
  async follow(first: Server, target: TopicPartition): Promise<void> {
    const stage = this.#stage;
    const format = stage.pick<TableReader["format"]>(RECORDS, BATCHES);
    const reader: TableReader = { target, format, table: new Map(), begun: undefined };
    for (let hop = 0; hop < SERVERS_OF_A_STREAM; hop++) {
      const server = hop === 0 ? first : stage.anyServer;
      const connection = new AbortController();
      const stream = (served: Served) => this.#stream(reader, server, served, connection.signal);
      await stage.ask(server, stream, 1 + stage.below(stage.pick(30, 2 * PAUSE_MS_MAX)));
      connection.abort();
      this.#checkTable(reader);
      await stage.sleep(stage.below(stage.pick(1, PAUSE_MS_MAX)));
    }
  }

  /** Resolves when the stream fails. */
  async #stream(
    reader: TableReader,
    server: Server,
    served: Served,
    signal: AbortSignal,
  ): Promise<void> {
    const stage = this.#stage;
    const tails = await open(served, reader.target);
    if (signal.aborted) return;
    const begun = this.#begin(reader, server, served, tails);
    const who = `a stream of ${reader.format.kind} of ${server.machine.name}`;
    const fromIndex = served.replica.consensus.commitIndex;
    const take = (span: Span): void => {
      const toIndex = shownIndex(served);
      const repeats = span.records.some(({ offset }) => offset < begun.position);
      if (span.to <= begun.position || repeats) {
        const what = `returns the offsets ${span.from} to ${span.to} at ${begun.position}`;
        stage.report("L1", `${who} ${what} of ${nameOf(begun.of)}`);
      }
      this.#compare({ who, of: begun.of, fromIndex, toIndex }, begun.position, span);
      begun.index = Math.min(begun.index, fromIndex);
      advance(reader, span);
    };
    // Each chunk of batches reaches the end of the copy or of the log.
    const pauseMsMax = stage.pick(0, reader.format === BATCHES ? PAUSE_MS_MAX : 40);
    return new Promise((resolve) => {
      const sink: TailSink = {
        write: (chunk) => {
          for (const span of spansIn(chunk, reader.format, begun.position)) take(span);
          if (pauseMsMax === 0) return true;
          server.machine.process.clock.after(stage.below(pauseMsMax), () => stream.resume());
          return false;
        },
        skipped: (to) => {
          if (to > begun.position) take({ from: begun.position, to, records: [] });
          return true;
        },
        end: resolve,
        fail: (error) => {
          resolve();
          this.#checkError(error, who, server, begun.of, begun.position);
        },
      };
      const stream: TailStream = tails.follow(sink, {
        format: reader.format,
        offset: begun.position,
      });
      signal.addEventListener("abort", () => stream.close());
    });
  }

  #begin(
    reader: TableReader,
    { machine }: Server,
    { replica }: Served,
    { log }: PartitionTails,
  ): NonNullable<TableReader["begun"]> {
    if (reader.begun !== undefined) return reader.begun;
    this.#stage.follow();
    const of = this.#stage.ledger.named(log);
    const position = log.lowestOffset;
    if (position > of.lowestOffset) {
      const what = `${nameOf(of)} begins at ${position} at ${machine.name}`;
      this.#stage.report("L2", `${what}, but only offsets below ${of.lowestOffset} were removed`);
    }
    return (reader.begun = { of, index: replica.consensus.commitIndex, position });
  }

  async #read(
    server: Server,
    served: Served,
    { log }: PartitionTails,
    offset: number,
    bytes: number,
    mayUseCache: boolean,
  ): Promise<Span[]> {
    const of = this.#stage.ledger.named(log);
    const fromIndex = served.replica.consensus.commitIndex;
    const cached = mayUseCache ? log.readCached(offset, bytes) : undefined;
    const who = `a read of ${server.machine.name} (${cached ? "memory" : "disk"})`;
    const read = () => log.read(offset, bytes);
    const batches =
      cached ??
      (await (server.tier === undefined ? read() : withFetches(read)).catch((error: unknown) => {
        if (offset <= log.highWatermark) this.#checkError(error, who, server, of, offset);
        throw error;
      }));
    const reading = { who, of, fromIndex, toIndex: shownIndex(served) };
    let position = offset;
    return batches.map((batch) => {
      const span = spanOf(batch);
      if (span.to <= position || (position > offset && span.from !== position)) {
        this.#stage.report("L1", `${who} continues at ${span.from} after ${position}`);
      }
      this.#compare(reading, position, span);
      this.#compareBytes(reading, span.from, batch);
      position = span.to;
      return span;
    });
  }

  #compare(reading: Reading, from: number, { to, records }: Span): void {
    const stage = this.#stage;
    stage.follow();
    if (stage.ledger.index < reading.toIndex) return;
    const { who, of } = reading;
    stage.count(from < of.compactedTo ? "readsOfCopies" : "otherReads");
    const byOffset = new Map(records.map((record) => [record.offset, record]));
    for (let at = from; at < to; at++) {
      const problem = problemOf(of.records[at], byOffset.get(at), reading);
      if (problem === undefined) continue;
      const where = `at ${at} of ${nameOf(of)}, at index ${reading.toIndex}`;
      stage.report(problem[0], `${who} ${problem[1]} ${where}`);
      return;
    }
  }

  #compareBytes({ who, of, fromIndex }: Reading, baseOffset: number, batch: Uint8Array): void {
    // A replica that is behind can get batches from which another one has erased records.
    const change = of.changes.at(-1) ?? 0;
    if (change > fromIndex) return;
    const key = `${nameOf(of)} after entry ${change}, at ${baseOffset}`;
    const checksum = crc32(batch);
    if (checksum === (this.#checksums.get(key) ?? checksum)) this.#checksums.set(key, checksum);
    else this.#stage.report("L5", `${who} has other bytes than an earlier one for ${key}`);
  }

  /** Compaction causes no error that makes a client skip records, or give up. */
  #checkError(error: unknown, who: string, { machine }: Server, of: Partition, at: number): void {
    const { code, message } = worldsError(error);
    this.#stage.follow();
    const isWrong =
      code === "OFFSET_OUT_OF_RANGE"
        ? at >= of.lowestOffset
        : code === "UNKNOWN_LOG" || (code === "DATA_LOSS" && !machine.wasDamaged);
    if (!isWrong) return;
    this.#stage.report("L2", `${who} fails at ${at} of ${nameOf(of)} with ${code}: ${message}`);
  }

  /** A table is complete when its reader has passed the last switch. */
  #checkTable({ begun, table }: TableReader): void {
    if (begun === undefined) return;
    this.#stage.follow();
    const { of, position, index } = begun;
    if (position < of.compactedTo) return;
    this.#stage.count("tables");
    const committed = of.records.slice(0, position).filter(({ state }) => state === "committed");
    for (const [key, last] of new Map(committed.map((record) => [record.key, record]))) {
      if (key === null || last.erasedIndex < Infinity || last.offset < of.lowestOffset) continue;
      // The tombstone has expired since the oldest state that the reader has seen.
      if (last.droppedIndex > index && last.droppedIndex < Infinity) continue;
      if ((table.get(key) ?? null) === last.value) continue;
      const what = `the table of ${nameOf(of)} at ${position} has ${table.get(key)} for ${key}`;
      this.#stage.report("L2", `${what}, instead of the record at ${last.offset}`);
    }
  }
}

/** Readers see the state after a piece before Raft learns that the piece is installed. */
function shownIndex({ replica, log }: Served): number {
  return Math.max(replica.consensus.commitIndex, log.committedTopics.index);
}

async function open({ tails }: Served, target: TopicPartition): Promise<PartitionTails> {
  return tailsOf(tails, { log: target.topic, partition: target.partition }, undefined, () => NEVER);
}

function spansIn(chunk: Buffer, format: TableReader["format"], position: number): Span[] {
  if (format === BATCHES) {
    return splitBatches(decodeConsumeBatchResponse(chunk).batches).map(spanOf);
  }
  const record = JSON.parse(chunk.toString()) as RecordFacts;
  return [{ from: position, to: record.offset + 1, records: [record] }];
}

function advance({ begun, table }: TableReader, { to, records }: Span): void {
  if (begun === undefined) return;
  for (const { offset, key, value } of records) {
    if (offset < begun.position || key === null) continue;
    if (value === null) table.delete(key);
    else table.set(key, value);
  }
  begun.position = to;
}

export function problemOf(
  stored: Stored | undefined,
  read: RecordFacts | undefined,
  { fromIndex, toIndex }: Pick<Reading, "fromIndex" | "toIndex">,
): readonly [rule: string, what: string] | undefined {
  if (stored === undefined) return ["L1", "passes the committed log"];
  const { state, erasedIndex, droppedIndex } = stored;
  if (state === "open") return ["L1", "passes an open transaction"];
  if (read === undefined) {
    const mayLack = state !== "committed" || erasedIndex < Infinity || droppedIndex <= toIndex;
    return mayLack ? undefined : ["L3", "omits the record"];
  }
  if (state !== "committed") return ["L1", `returns a record that is ${state}`];
  if (droppedIndex <= fromIndex) return ["L5", "returns a dropped record"];
  if (erasedIndex < Infinity && isBlank(read)) return undefined;
  if (read.content !== stored.content) return ["L1", `has ${read.content} for ${stored.content}`];
  return erasedIndex <= fromIndex ? ["L6", "returns erased content"] : undefined;
}
