import { asTransactional, encodeBatch, type TopicPartition } from "../../src/base/index.ts";
import type { Api, ApiTable } from "../../src/protocols/kafka/api.ts";
import {
  ADD_OFFSETS_TO_TXN,
  ADD_PARTITIONS_TO_TXN,
  END_TXN,
  INIT_PRODUCER_ID,
  OFFSET_FETCH,
  PRODUCE,
  TXN_OFFSET_COMMIT,
} from "../../src/protocols/kafka/messages/index.ts";
import { labelOf } from "./entries.ts";
import { TOPICS, type SentBatch } from "./ledger.ts";
import { Route } from "./route.ts";
import type { ClientNetwork, Fate, LateRequests, Request, Response } from "./route.ts";
import type { Stage } from "./stage.ts";

/** The versions of a client's requests, and how it reacts to failures. */
export const DIALECTS = {
  /** One connection. After a failure, it aborts and goes on with the same epoch and sequence. */
  kafkajs: { init: 0, add: 0, produce: 7, offsets: 0, end: 0 },
  /** Java 3 and librdkafka. They repeat requests, and raise the epoch after a failure (KIP-360). */
  version1: { init: 4, add: 3, produce: 9, offsets: 3, end: 3 },
  /** Java 4 and franz-go. They add nothing, and each end raises the epoch (KIP-890). */
  version2: { init: 5, add: 3, produce: 12, offsets: 5, end: 5 },
} as const;

export type Dialect = keyof typeof DIALECTS;

export const GROUP = "workers";
/** In place of an error code. Kafka's lowest is −1. */
export const NO_ANSWER = -2;
export const DUPLICATE_SEQUENCE = 46;
/** The client looks for the leader again. */
const ELSEWHERE: readonly number[] = [6, 15, 16];
/** The server has a real timer for it, which must not end within a run. */
const PRODUCE_TIMEOUT_MS = 120_000;

/** The requests of one producer, each sent once. They resolve with Kafka's error code. */
export class Session {
  readonly worker: number;
  readonly dialect: Dialect;
  readonly late: LateRequests = new Set();
  /** The batches that were acknowledged since the caller has emptied this. */
  sent: SentBatch[] = [];
  /** The next input, as of the last `fetchOffset`. */
  fetched = 0;
  /** Lets a script decide what the network does. */
  fate: Fate | undefined;
  readonly routes: Readonly<Record<"coordinator" | "group" | "data", Route>>;
  readonly #stage: Stage;
  readonly #sequences = new Map<string, number>();
  #producer = { producerId: -1, producerEpoch: -1 };

  constructor(network: ClientNetwork, worker: number, dialect: Dialect) {
    this.#stage = network.stage;
    this.worker = worker;
    this.dialect = dialect;
    const coordinator = new Route(network, this.late);
    const other = (): Route =>
      dialect === "kafkajs" ? coordinator : new Route(network, this.late);
    this.routes = { coordinator, group: other(), data: other() };
  }

  /** The first call fences all other producers with the id. Later ones of Java's clients state their epoch. */
  init(): Promise<number> {
    const request = { ...this.#ids, transactionTimeoutMs: this.#stage.mixture.timeoutMs };
    return this.#ask("coordinator", INIT_PRODUCER_ID, this.#versions.init, request, (answer) => {
      if (answer.errorCode === 0) this.#continueAs(answer);
      return answer.errorCode;
    });
  }

  addPartition({ topic: name, partition }: TopicPartition): Promise<number> {
    const request = { ...this.#ids, topics: [{ name, partitions: [partition] }] };
    return this.#ask("coordinator", ADD_PARTITIONS_TO_TXN, this.#versions.add, request, firstError);
  }

  produce({ topic, partition }: TopicPartition, values: readonly string[]): Promise<number> {
    const key = `${topic}-${partition}`;
    const sequence = this.#sequences.get(key) ?? 0;
    const { transactionalId, producerId: id, producerEpoch: epoch } = this.#ids;
    const batch = encodeBatch(
      values.map((value) => ({ value: Buffer.from(value) })),
      { nowMs: this.#stage.world.clock().now(), stamp: { id, epoch, sequence } },
    );
    const topicData = [
      { name: topic, partitionData: [{ index: partition, records: [asTransactional(batch)] }] },
    ];
    const request = { transactionalId, acks: -1, timeoutMs: PRODUCE_TIMEOUT_MS, topicData };
    return this.#ask("data", PRODUCE, this.#versions.produce, request, ({ responses }) => {
      const { errorCode = -1, baseOffset: from = -1 } = responses[0]?.partitionResponses[0] ?? {};
      if (errorCode !== 0 && errorCode !== DUPLICATE_SEQUENCE) return errorCode;
      this.#sequences.set(key, sequence + values.length);
      this.sent.push({ topic, partition, from, values });
      return 0;
    });
  }

  addOffsets(): Promise<number> {
    const request = { ...this.#ids, groupId: GROUP };
    const { add } = this.#versions;
    return this.#ask("coordinator", ADD_OFFSETS_TO_TXN, add, request, ({ errorCode }) => errorCode);
  }

  commitOffset(next: number): Promise<number> {
    const { worker } = this;
    const committedMetadata = labelOf({ worker, next });
    const partitions = [{ partitionIndex: worker, committedOffset: next, committedMetadata }];
    const request = { ...this.#ids, groupId: GROUP, topics: [{ name: TOPICS.input, partitions }] };
    return this.#ask("group", TXN_OFFSET_COMMIT, this.#versions.offsets, request, firstError);
  }

  end(committed: boolean): Promise<number> {
    const request = { ...this.#ids, committed };
    return this.#ask("coordinator", END_TXN, this.#versions.end, request, (answer) => {
      if (answer.errorCode === 0 && this.dialect === "version2") this.#continueAs(answer);
      return answer.errorCode;
    });
  }

  /** K4: with `require_stable`, the offset is current, and none is pending. */
  fetchOffset(): Promise<number> {
    const { worker } = this;
    const { ledger, report } = this.#stage;
    const lowest = ledger.nextInput(worker);
    const holder = [...ledger.open.values()].find(({ pending }) => pending?.worker === worker);
    const topics = [{ name: TOPICS.input, partitionIndexes: [worker] }];
    const request = { groupId: GROUP, topics, requireStable: true };
    return this.#ask("group", OFFSET_FETCH, 7, request, (answer) => {
      const errorCode = answer.errorCode || firstError(answer);
      if (errorCode !== 0) return errorCode;
      this.fetched = Math.max(0, answer.topics[0]?.partitions[0]?.committedOffset ?? 0);
      const what = `the stable offset of worker ${worker} is ${this.fetched}`;
      const highest = ledger.nextInput(worker);
      if (this.fetched < lowest || this.fetched > highest) {
        report("K4", `${what}, but ${lowest} to ${highest} of its inputs were in the output`);
      }
      if (holder?.endIndex === Infinity) report("K4", `${what}, but another one is pending`);
      return 0;
    });
  }

  close(): void {
    for (const route of Object.values(this.routes)) route.close();
  }

  get #versions(): (typeof DIALECTS)[Dialect] {
    return DIALECTS[this.dialect];
  }

  get #ids(): { transactionalId: string; producerId: number; producerEpoch: number } {
    return { transactionalId: `worker-${this.worker}`, ...this.#producer };
  }

  #continueAs({ producerId, producerEpoch }: { producerId: number; producerEpoch: number }): void {
    this.#producer = { producerId, producerEpoch };
    this.#sequences.clear();
  }

  async #ask<Table extends ApiTable>(
    purpose: keyof Session["routes"],
    api: Api<Table>,
    version: number,
    request: Request<Table>,
    read: (answer: Response<Table>) => number,
  ): Promise<number> {
    const route = this.routes[purpose];
    const answer = await route.ask(api, version, request, this.fate);
    const code = answer === undefined ? NO_ANSWER : read(answer);
    this.#stage.world.note(
      `${this.dialect} ${api.name} ends`,
      this.worker,
      this.#producer.producerEpoch,
      code,
    );
    if (ELSEWHERE.includes(code)) route.close();
    return code;
  }
}

interface PartitionErrors {
  readonly topics: readonly { readonly partitions: readonly { readonly errorCode: number }[] }[];
}

function firstError({ topics }: PartitionErrors): number {
  return topics[0]?.partitions[0]?.errorCode ?? -1;
}
