/**
 * Each server has a Kafka consumer in its rack, which reads with `read_committed`. It stays at its server even if it is
 * sent to the leader, so it also sees the responses of a follower that lags or is cut off. A second connection fetches
 * each erased record as soon as the erasure is acknowledged. Besides the rules of the histories and `load/ledger.ts`:
 *
 * - follower-uncommitted: a record that a consumer got is never replaced by an acknowledged one.
 * - follower-erased: a fetch that is sent after an erasure was acknowledged does not return the content.
 * - follower-gap: a consumer gets consecutive offsets of a partition without transactions, except erased ones.
 * - follower-error: a server reports neither a kept offset as out of range, nor an existing topic as unknown.
 */
import {
  batchEndOffset,
  decodeBatch,
  isMarkerBatch,
  splitBatches,
} from "../../../src/base/index.ts";
import { KAFKA_ERROR } from "../../../src/protocols/kafka/errors.ts";
import { FETCH } from "../../../src/protocols/kafka/messages/index.ts";
import { KafkaClient } from "../../support/kafka-client.ts";
import { rackOf } from "../lab.ts";
import type { Place } from "../lab.ts";
import type { Histories } from "../load/histories.ts";
import { nameOf } from "../load/history.ts";
import type { History } from "../load/history.ts";
import { PAYMENT_PARTITIONS, PAYMENTS } from "../load/ledger.ts";
import { KEPT_OFFSETS } from "../load/tail.ts";
import { perMinute } from "../minimums.ts";
import { waitUnless } from "../wait.ts";
import type { Part, Scene } from "./feature.ts";

const RECORDS = "records fetched from followers";
const OF_TRANSACTIONS = "records of transactions fetched from followers";
const ERASED = "fetches of erased records from followers";
/** Not longer on a busy machine, because a wrong response may be possible only until a lease expires. */
const PAUSE_MS = 200;
const ERASURE_LOOK_MS = 50;
const RETRY_MS = 500;
const TAIL_BYTES_MAX = 64 * 1024;
const FETCH_VERSION = 11;
const READ_COMMITTED = 1;

/** A partition, and what the other clients know about it. */
export interface Source {
  readonly topic: string;
  readonly partition: number;
  readonly hasTransactions: boolean;
  /** No record from this offset on has been deleted. */
  kept(): number;
  /** The offset of the record whose erasure was acknowledged last. */
  lastErased(): number | undefined;
  /** The moment at which the erasure of a record was acknowledged, or Infinity. */
  erasedAt(offset: number): number;
  /** Whether an erasure of the record was requested. A fetch may then skip it. */
  mayBeErased?(offset: number): boolean;
  saw(reader: string, offset: number, text: string): void;
}

export interface Fetched {
  readonly errorCode: number;
  /** The records from the fetch offset on. `text` is empty for an erased record. */
  readonly records: readonly { readonly offset: number; readonly text: string }[];
}

/** Judges the responses of all servers. */
export class FetchJudge {
  readonly sources: readonly Source[];
  readonly #histories: Histories;
  /** The fetched records whose offset no acknowledgement has named yet, with their reader. */
  readonly #unconfirmed = new Map<History, Map<number, { name: string; reader: string }>>();

  constructor(histories: Histories) {
    this.#histories = histories;
    this.sources = [
      ...[histories.default, ...histories.topics].map((history) => this.#sourceOf(history)),
      ...Array.from({ length: PAYMENT_PARTITIONS }, (_, partition) => this.#payments(partition)),
    ];
  }

  /** `sentAt` is the moment before the request for the offset `from` was sent. */
  check(reader: string, source: Source, from: number, sentAt: number, fetched: Fetched): void {
    const { errorCode, records } = fetched;
    const violate = (rule: string, text: string): void =>
      this.#histories.journal.violate(
        rule,
        `${reader}, ${source.topic}/${source.partition}: ${text}`,
      );
    const isOutOfRange = errorCode === KAFKA_ERROR.offsetOutOfRange && from >= source.kept();
    if (isOutOfRange || errorCode === KAFKA_ERROR.unknownTopicOrPartition) {
      violate("follower-error", `error ${errorCode} at offset ${from}`);
    }
    let next = from;
    for (const { offset, text } of records) {
      while (next < offset && source.mayBeErased?.(next) === true) next++;
      if (!source.hasTransactions && offset !== next) {
        violate("follower-gap", `offset ${offset} instead of ${next}`);
      }
      next = offset + 1;
      if (text !== "" && source.erasedAt(offset) < sentAt) {
        violate("follower-erased", `offset ${offset} was erased, but has ${text.slice(0, 80)}`);
      }
      source.saw(reader, offset, text);
    }
  }

  /** Compares the fetched records with those that have been acknowledged since. */
  confirm(): void {
    for (const [history, records] of this.#unconfirmed) {
      for (const [offset, { name, reader }] of records) {
        const acknowledged = history.acknowledged.get(offset);
        if (acknowledged !== undefined || offset < history.deletedTo) records.delete(offset);
        if (acknowledged === undefined || acknowledged === name) continue;
        history.journal.violate(
          "follower-uncommitted",
          `${reader} got ${name} at offset ${offset} of ${history.name}, but ${acknowledged} was acknowledged there`,
        );
      }
    }
  }

  #sourceOf(history: History): Source {
    const unconfirmed = new Map<number, { name: string; reader: string }>();
    this.#unconfirmed.set(history, unconfirmed);
    return {
      topic: history.topic,
      partition: history.partition,
      hasTransactions: false,
      kept: () => history.deletedTo,
      lastErased: () => history.lastErased,
      erasedAt: (offset) => history.erasedAt(offset),
      mayBeErased: (offset) => history.mayBeErased(offset),
      saw(reader, offset, text) {
        history.saw(offset, text);
        const name = nameOf(text);
        if (name !== undefined && !unconfirmed.has(offset)) {
          unconfirmed.set(offset, { name, reader });
        }
      },
    };
  }

  #payments(partition: number): Source {
    const { ledger } = this.#histories;
    return {
      topic: PAYMENTS,
      partition,
      hasTransactions: true,
      // These consumers do not delay deletions, or a stopped server would never need a marker to catch up.
      kept: () =>
        Math.max(
          0,
          ...Array.from(ledger.needed.values(), (each) => (each[partition] ?? 0) - KEPT_OFFSETS),
        ),
      lastErased: () => ledger.lastErased[partition],
      erasedAt: (offset) => ledger.erasedAt(partition, offset),
      saw: (reader, offset, text) => ledger.saw(reader, partition, offset, text),
    };
  }
}

export function followerReads(scene: Scene): Part {
  const { lab, signal } = scene;
  const judge = new FetchJudge(scene.histories);
  const confirm = async (): Promise<void> => {
    while (!signal.aborted) {
      judge.confirm();
      await waitUnless(PAUSE_MS, signal);
    }
  };
  const consumers = (place: Place): Promise<void>[] => [
    follow(scene, judge, place),
    fetchErased(scene, judge, place),
  ];
  return {
    needs: { [RECORDS]: perMinute(200), [OF_TRANSACTIONS]: perMinute(2), [ERASED]: perMinute(1) },
    run: () => Promise.all([confirm(), ...lab.core.flatMap(consumers)]),
  };
}

async function follow(scene: Scene, judge: FetchJudge, place: Place): Promise<void> {
  const { signal } = scene;
  using consumer = new Consumer(scene, judge, place);
  const positions = new Map<Source, number>();
  while (!signal.aborted) {
    for (const source of judge.sources) {
      positions.set(source, Math.max(positions.get(source) ?? 0, source.kept()));
    }
    const ends = await consumer.fetch(positions, TAIL_BYTES_MAX);
    for (const [source, end] of ends) positions.set(source, end);
    await waitUnless(PAUSE_MS, signal);
  }
}

/** Repeats the fetch until the server has sent the record, which a follower without a lease does not. */
async function fetchErased(scene: Scene, judge: FetchJudge, place: Place): Promise<void> {
  const { signal } = scene;
  using consumer = new Consumer(scene, judge, place);
  const done = new Map<Source, number>();
  while (!signal.aborted) {
    const positions = new Map<Source, number>();
    for (const source of judge.sources) {
      const offset = source.lastErased();
      if (offset === undefined || offset === done.get(source) || offset < source.kept()) continue;
      positions.set(source, offset);
    }
    if (positions.size > 0) {
      const ends = await consumer.fetch(positions, 1);
      for (const source of ends.keys()) done.set(source, positions.get(source) ?? 0);
      if (ends.size === 0) await waitUnless(PAUSE_MS, signal);
    }
    await waitUnless(ERASURE_LOOK_MS, signal);
  }
}

/** A connection to one server, which is reopened after a failure. */
class Consumer implements Disposable {
  readonly #scene: Scene;
  readonly #judge: FetchJudge;
  readonly #place: Place;
  #client: KafkaClient | undefined;

  constructor(scene: Scene, judge: FetchJudge, place: Place) {
    this.#scene = scene;
    this.#judge = judge;
    this.#place = place;
  }

  /** Judges the response, and returns the next offset of each partition that had batches. */
  async fetch(
    positions: ReadonlyMap<Source, number>,
    partitionMaxBytes: number,
  ): Promise<Map<Source, number>> {
    const { journal, watch, signal } = this.#scene;
    const { at, name } = this.#place;
    const ends = new Map<Source, number>();
    const sentAt = journal.moment();
    const responses = await this.#ask(positions, partitionMaxBytes);
    if (responses === undefined) await waitUnless(RETRY_MS, signal);
    const leader = watch.status(at)?.leader ?? "";
    const isFollower = leader !== "" && leader !== name && watch.leader()?.name === leader;
    for (const [source, from] of positions) {
      const response = responses
        ?.find(({ topic }) => topic === source.topic)
        ?.partitions.find(({ partitionIndex }) => partitionIndex === source.partition);
      if (response === undefined) continue;
      const batches = splitBatches(response.records ?? new Uint8Array());
      const records = batches
        .flatMap((batch) => (isMarkerBatch(batch) ? [] : decodeBatch(batch)))
        .filter(({ offset }) => offset >= from)
        .map(({ offset, value }) => ({ offset, text: Buffer.from(value ?? []).toString() }));
      const { errorCode } = response;
      this.#judge.check(`a Kafka consumer at ${name}`, source, from, sentAt, {
        errorCode,
        records,
      });
      const last = batches.at(-1);
      if (last !== undefined) ends.set(source, batchEndOffset(last));
      if (!isFollower) continue;
      if (last !== undefined && source.erasedAt(from) < sentAt) journal.count(ERASED);
      for (const { text } of records) {
        journal.count(RECORDS);
        if (source.hasTransactions && text.includes("@")) journal.count(OF_TRANSACTIONS);
      }
    }
    return ends;
  }

  [Symbol.dispose](): void {
    this.#client?.[Symbol.dispose]();
    this.#client = undefined;
  }

  /** Returns undefined if the server is down. */
  async #ask(
    positions: ReadonlyMap<Source, number>,
    partitionMaxBytes: number,
  ): Promise<ReturnType<typeof FETCH.decodeResponse>["responses"] | undefined> {
    const { host, server } = this.#place;
    if (server === undefined) return undefined;
    const topics = [...new Set([...positions.keys()].map(({ topic }) => topic))].map((topic) => ({
      topic,
      partitions: [...positions]
        .filter(([source]) => source.topic === topic)
        .map(([{ partition }, fetchOffset]) => ({ partition, fetchOffset, partitionMaxBytes })),
    }));
    const rackId = rackOf(this.#place);
    const request = {
      maxWaitMs: PAUSE_MS,
      minBytes: 1,
      isolationLevel: READ_COMMITTED,
      topics,
      rackId,
    };
    try {
      this.#client ??= await KafkaClient.open(`${host.address}:${host.kafkaPort}`);
      return (await this.#client.ask(FETCH, FETCH_VERSION, request)).responses;
    } catch {
      this[Symbol.dispose]();
      return undefined;
    }
  }
}
