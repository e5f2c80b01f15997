/** The admin requests that describe transactions and producers. */
import { ProglogError, systemClock } from "#base";
import type { PartitionProducer, TransactionInfo } from "#base";
import { compileNamePattern } from "#server/service";
import type { PartitionReader } from "#server/service";
import type { RequestOf, ResponseOf } from "../api.ts";
import { brokerId } from "../brokers.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import { ownTurn } from "../long-steps.ts";
import type {
  DESCRIBE_PRODUCERS,
  DESCRIBE_TRANSACTIONS,
  LIST_TRANSACTIONS,
} from "../messages/index.ts";
import { mapElements, mapPartitions } from "./elements.ts";

type Described = ResponseOf<typeof DESCRIBE_TRANSACTIONS>["transactionStates"][number];

const STATES: Readonly<Record<TransactionInfo["state"], string>> = {
  empty: "Empty",
  open: "Ongoing",
  committed: "CompleteCommit",
  aborted: "CompleteAbort",
};
/** The states that a filter may name, including Kafka states that never occur here. */
const KNOWN_STATES: ReadonlySet<string> = new Set([
  ...Object.values(STATES),
  ...["PrepareCommit", "PrepareAbort", "PrepareEpochFence", "Dead"],
]);

/**
 * Returns a predicate for the transactional ids that this client may see. A client with the `monitor` permission sees
 * all of them. A producer sees only its own ids and those without an owner.
 */
function viewOf(call: KafkaCall): (info: TransactionInfo | undefined) => boolean {
  if (call.mayUseCluster("monitor")) return () => true;
  if (!call.isAllowedSomewhere) return () => false;
  const { subject } = call.origin;
  return (info) => info === undefined || info.owner === "" || info.owner === subject;
}

export async function describeTransactions(
  { transactionalIds }: RequestOf<typeof DESCRIBE_TRANSACTIONS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_TRANSACTIONS>> {
  const maySee = viewOf(call);
  const transactionStates = await mapElements(
    call,
    new Set(transactionalIds),
    (transactionalId) => {
      const reject = (errorCode: number): Described => ({ errorCode, transactionalId });
      const info = call.services.transactions.describe(transactionalId);
      if (!maySee(info)) return reject(KAFKA_ERROR.transactionalIdDenied);
      if (!call.topics.isLeading) return reject(KAFKA_ERROR.notCoordinator);
      return info === undefined
        ? reject(KAFKA_ERROR.unknownTransactionalId)
        : described(info, call);
    },
  );
  return { transactionStates };
}

function described(info: TransactionInfo, call: KafkaCall): Described {
  const access = call.access("Metadata");
  const byTopic = new Map<string, number[]>();
  for (const { topic, partition } of info.open?.partitions ?? []) {
    const partitions = byTopic.get(topic);
    if (partitions === undefined) byTopic.set(topic, [partition]);
    else partitions.push(partition);
  }
  const topics = Array.from(byTopic, ([topic, partitions]) => ({ topic, partitions }));
  return {
    errorCode: KAFKA_ERROR.none,
    transactionalId: info.transactionalId,
    transactionState: STATES[info.state],
    transactionTimeoutMs: info.timeoutMs,
    transactionStartTimeMs: info.open?.startedAtMs ?? -1,
    producerId: info.producer.id,
    producerEpoch: info.producer.epoch,
    topics: topics.filter(({ topic }) => access?.allows(topic) !== false),
  };
}

export async function listTransactions(
  {
    stateFilters,
    producerIdFilters,
    durationFilter,
    transactionalIdPattern,
  }: RequestOf<typeof LIST_TRANSACTIONS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof LIST_TRANSACTIONS>> {
  const { topics, transactions } = call.services;
  // Clients merge the lists of all servers. The leader coordinates every transaction, so a follower returns an empty
  // list. If there is no leader, return a retriable error, or the client would conclude that no transactions exist.
  if (!topics.isLeading) {
    const { leaderId } = call.brokers;
    const isElsewhere = leaderId !== -1 && leaderId !== brokerId(call.services.name);
    return { errorCode: isElsewhere ? KAFKA_ERROR.none : KAFKA_ERROR.coordinatorLoading };
  }
  const maySee = viewOf(call);
  const states = new Set(stateFilters);
  const producerIds = new Set(producerIdFilters);
  const beforeMs = systemClock.now() - durationFilter;
  const isWanted = (info: TransactionInfo): boolean =>
    (states.size === 0 || states.has(STATES[info.state])) &&
    (producerIds.size === 0 || producerIds.has(info.producer.id)) &&
    (durationFilter < 0 || (info.open?.startedAtMs ?? Infinity) < beforeMs) &&
    maySee(info);
  const listed = await mapElements(call, [...transactions.list("all")], (info) => {
    const { transactionalId, producer, state } = info;
    const row = { transactionalId, producerId: producer.id, transactionState: STATES[state] };
    return isWanted(info) ? [row] : [];
  });
  const transactionStates = await matching(listed.flat(), transactionalIdPattern ?? "", call);
  if (transactionStates === undefined) return { errorCode: KAFKA_ERROR.invalidPattern };
  return {
    errorCode: KAFKA_ERROR.none,
    unknownStateFilters: [...states].filter((state) => !KNOWN_STATES.has(state)),
    transactionStates,
  };
}

/** Filters the rows by transactional id. An empty pattern matches all ids. Returns undefined for an invalid pattern. */
async function matching<Row extends { readonly transactionalId: string }>(
  rows: Row[],
  text: string,
  call: KafkaCall,
): Promise<Row[] | undefined> {
  if (text === "") return rows;
  // Compiling the pattern is slow, so it gets its own event loop turn.
  await ownTurn(call.sender);
  try {
    const pattern = await compileNamePattern(text);
    return await pattern.filter(rows, ({ transactionalId }) => transactionalId);
  } catch (caught) {
    if (ProglogError.from(caught).code !== "INVALID_ARGUMENT") throw caught;
    return undefined;
  }
}

/**
 * Lists the active producers of each partition. If the request repeats a partition, the repetitions get an empty list,
 * because repeating a long list would inflate the response.
 */
export async function describeProducers(
  request: RequestOf<typeof DESCRIBE_PRODUCERS>,
  call: KafkaCall,
): Promise<ResponseOf<typeof DESCRIBE_PRODUCERS>> {
  const asked = request.topics.map(({ name, partitionIndexes }) => ({
    name,
    partitions: partitionIndexes,
  }));
  const access = call.access();
  const lists = new Map<PartitionReader, ActiveProducer[]>();
  const topics = await mapPartitions(call, asked, (partitionIndex, { name }) => {
    const log = call.partition(name, partitionIndex, access);
    if (typeof log === "number") return { partitionIndex, errorCode: log };
    const activeProducers: ActiveProducer[] = [];
    if (!lists.has(log)) lists.set(log, activeProducers);
    return { partitionIndex, errorCode: KAFKA_ERROR.none, activeProducers };
  });
  const { term } = call.topics;
  const found = call.services.transactions.producersOf([...lists.keys()]);
  for (const [at, list] of [...lists.values()].entries()) {
    for (const producer of found[at] ?? []) list.push(activeProducer(producer, term));
  }
  return { topics };
}

type ActiveProducer = NonNullable<
  ResponseOf<typeof DESCRIBE_PRODUCERS>["topics"][number]["partitions"][number]["activeProducers"]
>[number];

function activeProducer(producer: PartitionProducer, term: number): ActiveProducer {
  return {
    producerId: producer.id,
    producerEpoch: producer.epoch,
    lastSequence: producer.lastSequence,
    lastTimestamp: producer.lastAppendedAtMs,
    coordinatorEpoch: term,
    currentTxnStartOffset: producer.transactionOffset ?? -1,
  };
}
