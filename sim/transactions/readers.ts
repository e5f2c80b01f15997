/** K2: what the servers show of partitions, compared with the ledger. */
import { below, chance, type Random, type TopicPartition } from "../../src/base/index.ts";
import { FETCH } from "../../src/protocols/kafka/messages/index.ts";
import type { Broker, Served } from "./broker.ts";
import { batchFactsOf } from "./entries.ts";
import { inputOf, TOPICS, type Batch, type Partition } from "./ledger.ts";
import { Route, type ClientNetwork } from "./route.ts";
import type { Stage } from "./stage.ts";

export const TARGETS: readonly TopicPartition[] = [
  { topic: TOPICS.output, partition: 0 },
  { topic: TOPICS.output, partition: 1 },
  { topic: TOPICS.brief, partition: 0 },
];

/** Undefined is the read of native clients. */
type Isolation = "committed" | "uncommitted" | undefined;
/** By default, a Fetch skips an erased record. A partition's reader returns it without a key and a value. */
type ErasedForm = "skip" | "empty";
type Reader = NonNullable<ReturnType<Served["topics"]["partition"]>>;

const ISOLATIONS: readonly Isolation[] = [undefined, undefined, "committed", "uncommitted"];
const READ_BYTES = [1, 600, 64 * 1_024] as const;
const READ_COMMITTED = 1;
const BATCH_PREFIX_BYTES = 12;

export class Readers {
  readonly #stage: Stage;
  readonly #network: ClientNetwork;
  readonly #random: Random;

  constructor(network: ClientNetwork) {
    this.#stage = network.stage;
    this.#network = network;
    this.#random = network.stage.world.random("readers");
  }

  /** Compares the stable offsets of a server with the transactions that are open at its commit index. */
  checkStableOffsets({ served, machine }: Broker): void {
    const { ledger, report } = this.#stage;
    // The table of a damaged log is incomplete until the log is repaired.
    if (served === undefined || !machine.isWhole || served.replica.status.damaged) return;
    const index = machine.topicsIndex;
    if (index > ledger.index) return;
    for (const target of TARGETS) {
      const reader = served.topics.partition(target);
      const known = reader && ledger.partition(reader.topicId, target.partition);
      if (reader === undefined || known === undefined) continue;
      const { lowestOffset, stableOffset, highWatermark } = reader;
      const first = ledger.firstOpenOffset(known, index);
      const expected = Math.max(lowestOffset, Math.min(first, highWatermark));
      if (stableOffset === expected) continue;
      const what = `${machine.name} has the stable offset ${stableOffset} in ${nameOf(known)}`;
      report("K2", `${what} at index ${index}, instead of ${expected}`);
    }
  }

  /** One read at any server, mostly near the end. */
  readAny(): void {
    const random = this.#random;
    const broker = this.#pick(this.#stage.brokers);
    broker.ask(async ({ topics }) => {
      const reader = topics.partition(this.#pick(TARGETS));
      if (reader === undefined) return;
      const isolation = this.#pick(ISOLATIONS);
      const bytes = this.#pick(READ_BYTES);
      await this.#read(
        broker,
        reader,
        this.#drawOffset(reader),
        bytes,
        isolation,
        chance(random, 0.7),
      );
    });
  }

  async fetchAny(): Promise<void> {
    const target = this.#pick(TARGETS.slice(0, 2));
    const reader = this.#stage.leader?.served?.topics.partition(target);
    if (reader === undefined) return;
    await this.fetch(target, this.#drawOffset(reader), this.#pick(READ_BYTES));
  }

  /**
   * One Fetch with `read_committed`. Resolves with the offset behind the batches. A new connection has no read-ahead,
   * which has a real timer.
   */
  async fetch(
    target: TopicPartition,
    fetchOffset: number,
    partitionMaxBytes: number,
  ): Promise<number> {
    const { leader, ledger } = this.#stage;
    const { topic, partition } = target;
    const reader = leader?.served?.topics.partition(target);
    if (reader === undefined) return fetchOffset;
    const route = new Route(this.#network);
    const topics = [{ topic, partitions: [{ partition, fetchOffset, partitionMaxBytes }] }];
    const request = { maxWaitMs: 0, minBytes: 1, isolationLevel: READ_COMMITTED, topics };
    const answer = await route.ask(FETCH, 11, request, "normal");
    route.close();
    const bytes = Buffer.from(answer?.responses[0]?.partitions[0]?.records ?? []);
    const batches: Uint8Array[] = [];
    for (let at = 0; at < bytes.length;) {
      const end = at + BATCH_PREFIX_BYTES + bytes.readInt32BE(at + 8);
      batches.push(bytes.subarray(at, end));
      at = end;
    }
    const known = ledger.partition(reader.topicId, partition);
    if (known === undefined) return fetchOffset;
    return this.#compare("a Fetch", known, fetchOffset, batches, "committed", "skip");
  }

  /** Reads all partitions of a server from its disk, to their end. */
  async readAll(broker: Broker, onProgress: () => void): Promise<true> {
    for (const target of TARGETS) {
      const reader = broker.served?.topics.partition(target);
      if (reader === undefined) continue;
      for (let next = reader.lowestOffset; next < reader.stableOffset;) {
        const end = await this.#read(broker, reader, next, 64 * 1_024, undefined, false);
        if (end <= next) throw new Error(`a read at ${broker.machine.name} ends at ${end}`);
        next = Math.max(end, reader.lowestOffset);
        onProgress();
      }
    }
    return true;
  }

  /** Resolves with the offset behind the batches. */
  async #read(
    { machine }: Broker,
    reader: Reader,
    offset: number,
    bytes: number,
    isolation: Isolation,
    mayUseCache: boolean,
  ): Promise<number> {
    const cached = mayUseCache ? reader.readCached(offset, bytes, isolation) : undefined;
    const batches = cached ?? (await reader.read(offset, bytes, undefined, isolation));
    const { ledger } = this.#stage;
    this.#stage.follow();
    const known = ledger.partition(reader.topicId, reader.partition);
    const who = `a read of ${machine.name} (${isolation ?? "native"}, ${cached ? "memory" : "disk"})`;
    if (known === undefined) return offset;
    return this.#compare(who, known, offset, batches, isolation, "empty");
  }

  #compare(
    who: string,
    known: Partition,
    offset: number,
    batches: readonly Uint8Array[],
    isolation: Isolation,
    erasedForm: ErasedForm,
  ): number {
    const read = batches.map(batchFactsOf);
    const end = read.at(-1)?.to;
    if (end === undefined) return offset;
    const values = new Map(read.flatMap((batch) => [...batch.values]));
    const fail = (at: number, what: string): number => {
      this.#stage.report("K2", `${who} from ${offset} ${what} at ${at} of ${nameOf(known)}`);
      return end;
    };
    this.#stage.count("reads");
    if (end > (known.batches.at(-1)?.to ?? 0)) return fail(end, "ends behind the committed log");
    for (const batch of known.batches) {
      if (batch.to <= offset || batch.from >= end) continue;
      const state = stateOf(batch);
      if (state === "open" && isolation !== "uncommitted") {
        return fail(batch.from, "passes an open transaction");
      }
      const isShown = state === "committed" || (state !== "marker" && isolation === "uncommitted");
      for (let at = Math.max(offset, batch.from); at < batch.to; at++) {
        const value = values.get(at);
        if (!isShown && value !== undefined) return fail(at, `shows a record that is ${state}`);
        if (!isShown || value === batch.values.get(at)) continue;
        const isErased = known.erased.some(({ from, to }) => from <= at && at < to);
        if (isErased && value === (erasedForm === "skip" ? undefined : null)) continue;
        if (value === undefined) return fail(at, "omits a record");
        return fail(at, `has "${inputOf(String(value))}" for a record`);
      }
    }
    return end;
  }

  #drawOffset({ lowestOffset, highWatermark }: Reader): number {
    const count = highWatermark - lowestOffset;
    const back = chance(this.#random, 0.5) ? Math.min(count, 8) : count;
    return highWatermark - below(this.#random, back + 1);
  }

  #pick<T>(of: readonly T[]): T {
    return of[below(this.#random, of.length)] as T;
  }
}

function stateOf({ marker, transaction }: Batch): "marker" | "open" | "committed" | "aborted" {
  if (marker !== undefined) return "marker";
  if (transaction?.endIndex === Infinity) return "open";
  return transaction?.isCommitted === false ? "aborted" : "committed";
}

function nameOf({ topic, number }: Partition): string {
  return `${topic}-${number}`;
}
