/**
 * Transactions, in both versions. Each case has a transactional id, a topic and a group of its own, all with
 * the same name.
 */
import type { Api, ApiTable } from "../../../src/protocols/kafka/api.ts";
import type { Decoded } from "../../../src/protocols/kafka/fields.ts";
import {
  ADD_OFFSETS_TO_TXN,
  ADD_PARTITIONS_TO_TXN,
  DESCRIBE_PRODUCERS,
  DESCRIBE_TRANSACTIONS,
  END_TXN,
  FETCH,
  FIND_COORDINATOR,
  INIT_PRODUCER_ID,
  JOIN_GROUP,
  LIST_OFFSETS,
  LIST_TRANSACTIONS,
  OFFSET_FETCH,
  PRODUCE,
  SYNC_GROUP,
  TXN_OFFSET_COMMIT,
} from "../../../src/protocols/kafka/messages/index.ts";
import type { Interview } from "./interview.ts";
import {
  append,
  batchOf,
  createTopic,
  FIRST_MS,
  produceTo,
  topicIdOf,
  TRANSACTIONAL,
  UNKNOWN_TOPIC_ID,
  withAttributes,
} from "./prepared.ts";

const TIMEOUT_MS = 60_000;
/** Kafka answers so until it has loaded its coordinator, or has written the markers of the last transaction. */
const IS_BUSY = /"errorCode":(14|15|16|51)\b/;
const TRIES_MAX = 2_000;
const OFFSET = { partitionIndex: 0, committedOffset: 5, committedMetadata: "text" };

/** A request, with the fields that differ from those of the case. */
type Request<T extends ApiTable> = readonly [api: Api<T>, version: number, fields?: object];

/** A producer with its topic. One object has the fields of all its requests. */
class Case {
  readonly name: string;
  readonly #interview: Interview;
  producerId = -1;
  producerEpoch = -1;

  private constructor(interview: Interview, name: string) {
    this.#interview = interview;
    this.name = name;
  }

  static async begin(interview: Interview, name: string, timeoutMs = TIMEOUT_MS): Promise<Case> {
    // A marker is much newer than the records. Kafka would begin a segment for it, and fetch only one.
    await createTopic(interview, name, 2, [{ name: "segment.ms", value: `${2 ** 50}` }]);
    const begun = new Case(interview, name);
    begun.adopt(await begun.prepare(begun.init({ transactionTimeoutMs: timeoutMs })));
    return begun;
  }

  adopt(answer: { producerId: number; producerEpoch: number } | undefined): void {
    this.producerId = answer?.producerId ?? -1;
    this.producerEpoch = answer?.producerEpoch ?? -1;
  }

  ask<T extends ApiTable>(
    title: string,
    [api, version, fields]: Request<T>,
  ): Promise<Decoded<T["response"]> | undefined> {
    return this.#interview.keep(`${api.name} ${title} (version ${version})`, async (client) => {
      for (let tries = 1; ; tries++) {
        const answer = await client.ask(api, version, this.#with(fields));
        if (tries === TRIES_MAX || !IS_BUSY.test(JSON.stringify(answer))) return answer;
      }
    });
  }

  async prepare<T extends ApiTable>([api, version, fields]: Request<T>) {
    let last: Decoded<T["response"]> | undefined;
    await this.#interview.until(api, version, this.#with(fields), (answer) => {
      last = answer;
      return !IS_BUSY.test(JSON.stringify(answer));
    });
    return last;
  }

  /** Kafka writes the markers after its answer. */
  async ended(): Promise<void> {
    await this.#interview.until(DESCRIBE_TRANSACTIONS, 0, this.#with(), (answer) =>
      answer.transactionStates.every(({ transactionState: state }) => state.startsWith("Complete")),
    );
  }

  /** Asks every request of a producer, in the versions around a change of its errors. */
  async askAll(title: string, fields: object, stamp: object = {}): Promise<void> {
    for (const version of [1, 2]) {
      await this.ask(title, this.add(fields, version));
      await this.ask(title, [ADD_OFFSETS_TO_TXN, version, fields]);
    }
    for (const version of [3, 4, 5]) await this.ask(title, this.offsets(fields, version));
    for (const version of [9, 11, 12]) {
      await this.ask(title, this.produce({ sequence: 0, ...stamp }, version, fields));
    }
    for (const version of [1, 2, 5]) await this.ask(title, this.end(true, version, fields));
  }

  /** What consumers see. */
  async askToRead(title: string): Promise<void> {
    const { name } = this;
    for (const [isolationLevel, level] of ["uncommitted", "committed"].entries()) {
      const from = [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1_000_000 }];
      const topics = [{ topic: name, partitions: from }];
      const fields = { maxWaitMs: 0, minBytes: 1, isolationLevel, topics };
      await this.ask(`${level}, ${title}`, [FETCH, 12, fields]);
      for (const timestamp of [-1, -3, FIRST_MS + 1_000]) {
        const asked = [{ name, partitions: [{ partitionIndex: 0, timestamp }] }];
        const request = [LIST_OFFSETS, 7, { isolationLevel, topics: asked }] as const;
        await this.ask(`${level} at ${timestamp}, ${title}`, request);
      }
    }
  }

  async askForOffsets(title: string): Promise<void> {
    const some = [{ name: this.name, partitionIndexes: [0, 1] }];
    await this.ask(title, [OFFSET_FETCH, 7, { topics: some }]);
    await this.ask(`stable, ${title}`, [OFFSET_FETCH, 7, { topics: some, requireStable: true }]);
    const all = { groups: [{ groupId: this.name, topics: null }], requireStable: true };
    await this.ask(`all stable, ${title}`, [OFFSET_FETCH, 8, all]);
  }

  async askAsTool(title: string): Promise<void> {
    await this.ask(title, [DESCRIBE_TRANSACTIONS, 0]);
    await this.ask(title, this.list());
    const topics = [{ name: this.name, partitionIndexes: [0, 1] }];
    await this.ask(title, [DESCRIBE_PRODUCERS, 0, { topics }]);
  }

  init(fields: object = {}, version = 4) {
    const fresh = { transactionTimeoutMs: TIMEOUT_MS, producerId: -1, producerEpoch: -1 };
    return [INIT_PRODUCER_ID, version, { ...fresh, ...fields }] as const;
  }

  add(fields: object = {}, version = 3) {
    const topics = [{ name: this.name, partitions: [0] }];
    return [ADD_PARTITIONS_TO_TXN, version, { topics, ...fields }] as const;
  }

  offsets(fields: object = {}, version = 3) {
    const topics = [{ name: this.name, partitions: [OFFSET] }];
    return [TXN_OFFSET_COMMIT, version, { topics, ...fields }] as const;
  }

  /** Two records. */
  produce(stamp: { sequence: number; epoch?: number }, version = 9, fields: object = {}) {
    const batch = batchOf(2, FIRST_MS, {
      id: this.producerId,
      epoch: this.producerEpoch,
      ...stamp,
    });
    const request = produceTo(this.name, withAttributes(batch, TRANSACTIONAL), fields);
    return [PRODUCE, version, request] as const;
  }

  end(committed: boolean, version = 3, fields: object = {}) {
    return [END_TXN, version, { committed, ...fields }] as const;
  }

  list(fields: object = {}, version = 1) {
    const own = { stateFilters: [], producerIdFilters: [this.producerId] };
    return [LIST_TRANSACTIONS, version, { ...own, ...fields }] as const;
  }

  #with(fields: object = {}): object {
    const { name, producerId, producerEpoch } = this;
    const ids = { transactionalId: name, transactionalIds: [name], groupId: name };
    return { ...ids, producerId, producerEpoch, ...fields };
  }
}

export async function askAboutTransactions(interview: Interview): Promise<void> {
  // Kafka creates the topic of its coordinator now.
  const find = { key: "any", keyType: 1, coordinatorKeys: ["any"] };
  await interview.until(FIND_COORDINATOR, 3, find, ({ errorCode }) => errorCode === 0);
  for (const version of [1, 4]) {
    const title = `FindCoordinator of a transaction (version ${version})`;
    await interview.ask(title, FIND_COORDINATOR, version, find);
  }
  await askToInit(await Case.begin(interview, "txn-initialized"));
  await askAsStranger(await Case.begin(interview, "txn-fenced"));
  await askToCommit(await Case.begin(interview, "txn-committed"));
  await askToAbort(await Case.begin(interview, "txn-aborted"), interview);
  await askInVersion2(await Case.begin(interview, "txn-raised"), interview);
  await askAsMember(await Case.begin(interview, "txn-membered"), interview);
  await askAfterTimeout(await Case.begin(interview, "txn-expired", 1));
}

async function askToInit(it: Case): Promise<void> {
  await it.askAsTool("before a transaction");
  for (const version of [0, 5]) it.adopt(await it.ask("of a known id", it.init({}, version)));
  const { producerId, producerEpoch } = it;
  await it.ask("with the current epoch", it.init({ producerId, producerEpoch }));
  await it.ask("with the previous epoch", it.init({ producerId, producerEpoch }));
  for (const version of [3, 4]) {
    await it.ask("with an old epoch", it.init({ producerId, producerEpoch: 0 }, version));
    const other = { producerId: 987_654, producerEpoch };
    await it.ask("with another producer id", it.init(other, version));
  }
  it.adopt(await it.ask("of a new instance", it.init()));
  const previous = { producerId, producerEpoch: it.producerEpoch - 1 };
  await it.ask("with the epoch before a new instance", it.init(previous));
  await it.ask("with a producer id but no epoch", it.init({ producerId }));
  const unknown = { transactionalId: "forgotten", producerId: 987_654, producerEpoch: 7 };
  await it.ask("of an unknown id with an epoch", it.init(unknown));
  await it.ask("of an empty id", it.init({ transactionalId: "" }));
  await it.ask("of a long id", it.init({ transactionalId: "x".repeat(513) }));
  for (const transactionTimeoutMs of [-1, 0, 900_000, 900_001]) {
    const fields = { transactionalId: "timed", transactionTimeoutMs };
    await it.ask(`of an id with a timeout of ${transactionTimeoutMs}`, it.init(fields));
  }
  await it.prepare(it.add());
  await it.prepare(it.produce({ sequence: 0 }));
  await it.ask("during a transaction", it.init());
  await it.askToRead("after InitProducerId has aborted");
}

async function askAsStranger(it: Case): Promise<void> {
  it.adopt(await it.prepare(it.init()));
  await it.prepare(it.add());
  await it.prepare([ADD_OFFSETS_TO_TXN, 3]);
  await it.askAll("of an unknown id", { transactionalId: "unknown" });
  await it.askAll("of another producer", { producerId: 987_654 }, { id: 987_654 });
  await it.askAll("of an earlier epoch", { producerEpoch: 0 }, { epoch: 0 });
  await it.askAll("of a later epoch", { producerEpoch: 9 }, { epoch: 9 });
  const nameless = { transactionalId: "" };
  await it.ask("of an empty id", it.add(nameless));
  await it.ask("of an empty id", it.end(true, 3, nameless));
  await it.ask("of an unknown id", [DESCRIBE_TRANSACTIONS, 0, { transactionalIds: ["unknown"] }]);
  const topics = [
    { name: "unknown", partitionIndexes: [0] },
    { name: it.name, partitionIndexes: [7] },
  ];
  await it.ask("of unknown partitions", [DESCRIBE_PRODUCERS, 0, { topics }]);
  await it.prepare(it.end(false));
}

async function askToCommit(it: Case): Promise<void> {
  const { name } = it;
  await it.ask("to commit before a transaction", it.end(true));
  await it.ask("to abort before a transaction", it.end(false));
  for (const version of [9, 11]) {
    await it.ask("before a transaction", it.produce({ sequence: 0 }, version));
  }
  for (const version of [3, 4]) await it.ask("before a transaction", it.offsets({}, version));
  const unknown = [
    { name, partitions: [0, 7] },
    { name: "unknown", partitions: [0] },
  ];
  await it.ask("with unknown partitions", it.add({ topics: unknown }));
  await it.ask("without partitions", it.add({ topics: [] }));
  for (const version of [0, 1, 2, 3]) await it.ask("of a producer", it.add({}, version));
  await it.ask("in a transaction", it.produce({ sequence: 0 }));
  await it.ask("again in a transaction", it.produce({ sequence: 0 }));
  await it.ask("after a gap in a transaction", it.produce({ sequence: 9 }));
  const [, , inTransaction] = it.produce({ sequence: 2 });
  await it.ask("without the id", [PRODUCE, 9, { ...inTransaction, transactionalId: null }]);
  const plain = batchOf(1, FIRST_MS, { id: it.producerId, epoch: it.producerEpoch, sequence: 2 });
  await it.ask("a plain batch in a transaction", [PRODUCE, 9, produceTo(name, plain)]);
  const records = withAttributes(plain, TRANSACTIONAL);
  const topicData = [{ name, partitionData: [{ index: 1, records }] }];
  await it.ask("to a partition that is not added", it.produce({ sequence: 0 }, 9, { topicData }));
  await it.ask("before AddOffsetsToTxn", it.offsets());
  for (const version of [0, 4]) await it.ask("of a producer", [ADD_OFFSETS_TO_TXN, version]);
  for (const version of [0, 2, 4]) await it.ask("of a producer", it.offsets({}, version));
  const odd = [
    { name, partitions: [{ ...OFFSET, partitionIndex: 1, committedMetadata: "x".repeat(4_097) }] },
    { name: "unknown", partitions: [OFFSET] },
  ];
  await it.ask("with a long text and an unknown topic", it.offsets({ topics: odd }));
  await it.askToRead("during a transaction");
  await it.askForOffsets("during a transaction");
  await it.askAsTool("during a transaction");
  await it.ask("by states", it.list({ stateFilters: ["Ongoing", "Dead", "ongoing"] }, 0));
  await it.ask("by another state", it.list({ stateFilters: ["Empty"] }));
  await it.ask("by a duration", it.list({ durationFilter: 3_600_000 }));
  for (const transactionalIdPattern of ["", "txn.*", "txn", "("]) {
    await it.ask(
      `by the pattern "${transactionalIdPattern}"`,
      it.list({ transactionalIdPattern }, 2),
    );
  }
  await it.ask("to commit", it.end(true));
  await it.ended();
  for (const version of [0, 4]) await it.ask("to commit again", it.end(true, version));
  await it.ask("to abort after a commit", it.end(false));
  await it.ask("after a commit", it.produce({ sequence: 2 }));
  await it.askToRead("after a commit");
  await it.askForOffsets("after a commit");
  await it.askAsTool("after a commit");
}

async function askToAbort(it: Case, interview: Interview): Promise<void> {
  await it.prepare(it.add());
  await it.prepare(it.produce({ sequence: 0 }));
  await it.prepare([ADD_OFFSETS_TO_TXN, 3]);
  await it.prepare(it.offsets());
  await append(interview, it.name, batchOf(1));
  await it.ask("to abort", it.end(false));
  await it.ended();
  await it.ask("to abort again", it.end(false));
  await it.ask("to commit after an abort", it.end(true));
  await it.askToRead("after an abort");
  await it.askForOffsets("after an abort");
  await it.ask("after an abort", [DESCRIBE_TRANSACTIONS, 0]);
  await it.prepare(it.add());
  await it.ask("the next batch after an abort", it.produce({ sequence: 2 }));
  await it.ask("a batch of the aborted transaction again", it.produce({ sequence: 0 }));
  await it.prepare(it.end(true));
}

async function askInVersion2(it: Case, interview: Interview): Promise<void> {
  await it.ask("to commit nothing", it.end(true, 5));
  it.adopt(await it.ask("to abort nothing", it.end(false, 5)));
  await it.ended();
  await it.ask("that begins without sequence 0", it.produce({ sequence: 5 }, 12));
  await it.ask("that adds its partition", it.produce({ sequence: 0 }, 12));
  await it.ask("that adds its group", it.offsets({}, 5));
  const topicId = await topicIdOf(interview, it.name);
  const topics = [topicId, UNKNOWN_TOPIC_ID].map((id) => ({ topicId: id, partitions: [OFFSET] }));
  await it.ask("with ids of topics", it.offsets({ topics }, 6));
  const next = await it.ask("that raises the epoch", it.end(true, 5));
  await it.ended();
  await it.ask("again with the previous epoch", it.end(true, 5));
  await it.ask("with the other result and the previous epoch", it.end(false, 5));
  await it.ask("with the previous epoch", it.produce({ sequence: 2 }, 12));
  await it.ask("with the previous epoch", it.offsets({}, 5));
  const { producerEpoch: previous } = it;
  it.adopt(next);
  await it.ask("to commit nothing after a commit", it.end(true, 5));
  await it.ask("that continues the sequence in a new epoch", it.produce({ sequence: 2 }, 12));
  await it.ask("in the next transaction", it.produce({ sequence: 0 }, 12));
  await it.ask("that is delayed", it.end(true, 5, { producerEpoch: previous }));
  it.adopt(await it.ask("that aborts and raises the epoch", it.end(false, 5)));
  await it.ended();
  await it.ask("that opens a transaction", it.offsets({}, 5));
  await it.ask("with only offsets", it.end(true, 5));
  await it.ended();
  await it.askForOffsets("after transactions of version 2");
}

async function askAsMember(it: Case, interview: Interview): Promise<void> {
  await it.prepare([ADD_OFFSETS_TO_TXN, 3]);
  const stranger = { memberId: "unknown", generationIdOrMemberEpoch: 3 };
  const topics = [{ name: it.name, topicId: await topicIdOf(interview, it.name) }].map((topic) => ({
    ...topic,
    partitions: [OFFSET],
  }));
  for (const version of [3, 6]) {
    await it.ask("to an unknown group", it.offsets({ ...stranger, topics }, version));
  }
  const joined = await it.prepare([
    JOIN_GROUP,
    5,
    {
      ...{ memberId: "", groupInstanceId: "static", protocolType: "other" },
      ...{ sessionTimeoutMs: 30_000, rebalanceTimeoutMs: 30_000 },
      protocols: [{ name: "any", metadata: Buffer.alloc(0) }],
    },
  ]);
  const { memberId = "", generationId = 0 } = joined ?? {};
  const member = { memberId, groupInstanceId: "static", generationIdOrMemberEpoch: generationId };
  await it.ask("during a rebalance", it.offsets(member));
  await it.prepare([SYNC_GROUP, 3, { ...member, generationId, assignments: [] }]);
  await it.ask("of a member", it.offsets(member));
  await it.ask("without a member", it.offsets());
  await it.ask("of an unknown member", it.offsets(stranger));
  const other = (fields: object) => it.offsets({ ...member, ...fields });
  await it.ask("of another generation", other({ generationIdOrMemberEpoch: 9 }));
  await it.ask("of a member without a generation", other({ generationIdOrMemberEpoch: -1 }));
  await it.ask("of a replaced instance", other({ memberId: "former" }));
  await it.prepare(it.end(true));
}

async function askAfterTimeout(it: Case): Promise<void> {
  await it.prepare(it.add());
  await it.ended();
  await it.ask("after a timeout", it.add());
  await it.ask("after a timeout", it.produce({ sequence: 0 }));
  await it.ask("to commit after a timeout", it.end(true));
  await it.ask("to abort after a timeout", it.end(false));
  await it.ask("to commit after a timeout", it.end(true, 5));
  await it.ask("to abort after a timeout", it.end(false, 5));
  const { producerId, producerEpoch } = it;
  await it.ask("after a timeout", it.init({ producerId, producerEpoch }));
}
