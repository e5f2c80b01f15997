/** The requests of transactional producers, apart from Produce. */
import { DEFAULT_TOPIC, isInternalName, ProglogError, transactionRejectionOf } from "#base";
import type { AddToTransaction, TopicPartition } from "#base";
import { openTransactionOf } from "#groups/kafka/driver";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { coordinatorErrorOf, KAFKA_ERROR } from "../errors.ts";
import type {
  ADD_OFFSETS_TO_TXN,
  ADD_PARTITIONS_TO_TXN,
  END_TXN,
  INIT_PRODUCER_ID,
  TXN_OFFSET_COMMIT,
} from "../messages/index.ts";
import { mapPartitions } from "./elements.ts";
import { byPermission, committedIn, withError, withErrors } from "./offset-topics.ts";

/** The first versions that have a dedicated error code for a fenced producer. */
const FENCED_SINCE = 2;
const INIT_FENCED_SINCE = 4;
/**
 * From this version on, a TxnOffsetCommit that does not belong to an open transaction is rejected with
 * TRANSACTION_ABORTABLE. The client can recover from that error by aborting.
 */
const ABORTABLE_SINCE = 4;
/** From this version on, EndTxn and TxnOffsetCommit follow transaction version 2 (KIP-890). */
const VERSION_2_SINCE = 5;
const NO_PRODUCER = -1;

interface ProducerRequest {
  readonly transactionalId: string;
  readonly producerId: number;
  readonly producerEpoch: number;
}

/** Starts a producer, and fences the previous one with this transactional id. */
export async function initTransactions(
  request: RequestOf<typeof INIT_PRODUCER_ID> & ProducerRequest,
  call: KafkaCall,
): Promise<ResponseOf<typeof INIT_PRODUCER_ID>> {
  const reject = (errorCode: number): ResponseOf<typeof INIT_PRODUCER_ID> => ({
    errorCode,
    producerEpoch: -1,
  });
  const isOperator = mayFence(request.transactionalId, call);
  if (!isOperator && !call.isAllowedSomewhere) return reject(KAFKA_ERROR.transactionalIdDenied);
  const isNew = request.producerId === NO_PRODUCER;
  if (isNew !== (request.producerEpoch === NO_PRODUCER)) return reject(KAFKA_ERROR.invalidRequest);
  const { producer, ...sender } = senderOf(request, call, false);
  try {
    const { id, epoch } = await call.coordinator.transactions.init(
      {
        ...sender,
        timeoutMs: request.transactionTimeoutMs,
        timeoutMsMax: call.services.timeoutsMs.transactionMax,
        producer: isNew ? undefined : producer,
        isOperator,
      },
      { origin: call.origin },
    );
    return { errorCode: KAFKA_ERROR.none, producerId: id, producerEpoch: epoch };
  } catch (error) {
    return reject(errorCodeOf(error, call, INIT_FENCED_SINCE));
  }
}

/**
 * Whether the client may fence the id's producer as an administrator. A producer can add any topic to its next
 * transaction, so an administrator with a deny line has only the rights of a producer here.
 */
function mayFence(transactionalId: string, call: KafkaCall): boolean {
  const access = call.access();
  if (access === undefined) return true;
  if (!call.mayUseCluster("administerCluster")) return false;
  if (access.isRestrictedAdministrator) {
    const { subject } = access.caller;
    const owner = call.services.transactions.describe(transactionalId)?.owner;
    if (owner && owner !== subject) {
      const reason = `${subject} is not permitted to administer a topic that another client's producer could use: an ACL line denies it`;
      call.services.observer.log("warn", "kafka.transactions-refused", { reason });
    }
    return false;
  }
  // `isRestrictedAdministrator` is an estimate, so check the topics that are known, too.
  const open = openTransactionOf(transactionalId, call.services.transactions, call.topics);
  return open?.topics.every((topic) => access.allowsToChange(topic)) ?? true;
}

/** Adds all partitions or none. */
export async function addPartitionsToTxn(
  request: RequestOf<typeof ADD_PARTITIONS_TO_TXN>,
  call: KafkaCall,
): Promise<ResponseOf<typeof ADD_PARTITIONS_TO_TXN>> {
  const access = call.access();
  const isProducer = call.isAllowedSomewhere;
  const partitions: TopicPartition[] = [];
  const topics = await mapPartitions(call, request.topics, (partitionIndex, { name: topic }) => {
    const errorCode = isProducer
      ? partitionError(call, topic, call.partition(topic, partitionIndex, access))
      : KAFKA_ERROR.transactionalIdDenied;
    if (errorCode === KAFKA_ERROR.none) partitions.push({ topic, partition: partitionIndex });
    return { partitionIndex, errorCode };
  });
  const isComplete = topics.every((topic) =>
    topic.partitions.every(({ errorCode }) => errorCode === KAFKA_ERROR.none),
  );
  const remainingCode = isComplete
    ? await add(request, partitions, call)
    : KAFKA_ERROR.notAttempted;
  for (const topic of topics) for (const each of topic.partitions) each.errorCode ||= remainingCode;
  return { topics };
}

/**
 * Returns one partition's error code for AddPartitionsToTxn. `found` is the result of looking up the partition: its
 * reader or an error code.
 */
function partitionError(call: KafkaCall, topic: string, found: object | number): number {
  if (found === KAFKA_ERROR.topicDenied) return found;
  // Check leadership before reporting an unknown topic, because a follower may not have replicated a new topic yet.
  if (!call.topics.isLeading) return KAFKA_ERROR.notCoordinator;
  if (topic === DEFAULT_TOPIC || isInternalName(topic, call.topics)) {
    return KAFKA_ERROR.invalidTopic;
  }
  return typeof found === "number" ? found : KAFKA_ERROR.none;
}

/**
 * Opens the transaction if needed, and does nothing else. Kafka would also add the group's `__consumer_offsets`
 * partition to the transaction, but here all groups are stored in the same log.
 */
export async function addOffsetsToTxn(
  request: RequestOf<typeof ADD_OFFSETS_TO_TXN>,
  call: KafkaCall,
): Promise<ResponseOf<typeof ADD_OFFSETS_TO_TXN>> {
  if (!call.isAllowedSomewhere) return { errorCode: KAFKA_ERROR.transactionalIdDenied };
  const access = call.access("TxnOffsetCommit");
  const rejection = access && (await call.coordinator.readRejection(request.groupId, access));
  if (rejection !== undefined) return { errorCode: KAFKA_ERROR.groupDenied };
  return { errorCode: await add(request, [], call) };
}

/** Adds the partitions to the producer's transaction. Returns a Kafka error code, which is `none` on success. */
async function add(
  request: ProducerRequest,
  partitions: readonly TopicPartition[],
  call: KafkaCall,
): Promise<number> {
  if (request.transactionalId === "") return KAFKA_ERROR.invalidRequest;
  try {
    await call.coordinator.transactions.addPartitions(
      { ...senderOf(request, call, false), partitions },
      { origin: call.origin },
    );
    return KAFKA_ERROR.none;
  } catch (error) {
    return errorCodeOf(error, call, FENCED_SINCE);
  }
}

/** The group coordinator validates the offsets now, but they take effect only when the transaction commits. */
export async function txnOffsetCommit(
  request: RequestOf<typeof TXN_OFFSET_COMMIT>,
  call: KafkaCall,
): Promise<ResponseOf<typeof TXN_OFFSET_COMMIT>> {
  const { groupId, topics, memberId, groupInstanceId: instanceId } = request;
  if (call.access("EndTxn")?.rejectionAtStart() !== undefined) {
    return { topics: withError(topics, KAFKA_ERROR.transactionalIdDenied) };
  }
  if (!call.isAllowedSomewhere) return { topics: withError(topics, KAFKA_ERROR.groupDenied) };
  const { coordinator, version } = call;
  const { allowed, denied } = await byPermission(call, topics);
  const offsets = await committedIn(call, allowed);
  const generationId = request.generationIdOrMemberEpoch;
  const commit = { version, memberId, instanceId, generationId, offsets, isTransactional: true };
  const opens = version >= VERSION_2_SINCE;
  const { errorCodes, error } = await coordinator.transactions
    .addOffsets({ ...senderOf(request, call, opens), opens }, { origin: call.origin }, () =>
      coordinator.handle<"commit">(groupId, { kind: "commit", ...commit }, call.client),
    )
    .catch((error: unknown) => ({ errorCodes: offsets.map(() => KAFKA_ERROR.none), error }));
  const logCode = error === undefined ? KAFKA_ERROR.none : errorCodeOf(error, call, Infinity);
  const isAbortable = logCode === KAFKA_ERROR.invalidTransactionState && version >= ABORTABLE_SINCE;
  const acceptedCode = isAbortable ? KAFKA_ERROR.transactionAbortable : logCode;
  const codes = errorCodes.map((code) => code || acceptedCode);
  return { topics: [...withErrors(allowed, codes), ...denied] };
}

export async function endTxn(
  request: RequestOf<typeof END_TXN>,
  call: KafkaCall,
): Promise<ResponseOf<typeof END_TXN>> {
  if (!call.isAllowedSomewhere) return { errorCode: KAFKA_ERROR.transactionalIdDenied };
  if (request.transactionalId === "") return { errorCode: KAFKA_ERROR.invalidRequest };
  const raisesEpoch = call.version >= VERSION_2_SINCE;
  try {
    const { id, epoch } = await call.coordinator.transactions.end(
      { ...senderOf(request, call, raisesEpoch), commit: request.committed, raisesEpoch },
      { origin: call.origin },
    );
    return { errorCode: KAFKA_ERROR.none, producerId: id, producerEpoch: epoch };
  } catch (error) {
    return { errorCode: errorCodeOf(error, call, FENCED_SINCE) };
  }
}

function senderOf(
  { transactionalId, producerId: id, producerEpoch: epoch }: ProducerRequest,
  call: KafkaCall,
  isVersion2: boolean,
): Pick<AddToTransaction, "transactionalId" | "producer" | "connection" | "client"> {
  const connection = isVersion2 ? undefined : call.connection.number;
  return { transactionalId, producer: { id, epoch }, connection, client: call.connection.client };
}

/**
 * Maps an error to a Kafka error code. An `old-connection` error, which means that the producer has abandoned this
 * connection, is rethrown instead, so that the server closes the connection.
 */
function errorCodeOf(caught: unknown, call: KafkaCall, fencedSince: number): number {
  const error = ProglogError.from(caught);
  if (transactionRejectionOf(error) === "old-connection") throw error;
  const errorCode = coordinatorErrorOf(error);
  // Log the specific reason, because the client gets only a generic code.
  if (errorCode === KAFKA_ERROR.transactionalIdDenied) {
    call.services.observer.log("warn", "kafka.transactions-refused", { reason: error.message });
  }
  // Log the remedy, because the clients' error message names Kafka's setting instead of this server's flag.
  if (errorCode === KAFKA_ERROR.invalidTransactionTimeout) {
    const reason = `${error.message}: change transaction.timeout.ms, or --kafka-transaction-timeout-max`;
    call.services.observer.log("warn", "kafka.transactions-refused", { reason });
  }
  const isFenced = errorCode === KAFKA_ERROR.invalidProducerEpoch && call.version >= fencedSince;
  return isFenced ? KAFKA_ERROR.producerFenced : errorCode;
}
