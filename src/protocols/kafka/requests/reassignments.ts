/** A reassignment moves no data. It changes the number of replicas that clients see, and completes immediately. */
import { unknownTopic } from "#base";
import type { Topics } from "#server/service";
import type { RequestOf, ResponseOf } from "../api.ts";
import type { KafkaCall } from "../call.ts";
import { KAFKA_ERROR } from "../errors.ts";
import type {
  ALTER_PARTITION_REASSIGNMENTS,
  LIST_PARTITION_REASSIGNMENTS,
} from "../messages/index.ts";
import { factorSettings, factorsOf } from "../replicas.ts";
import { mapElements, mapPartitions } from "./elements.ts";
import { attemptEach, checkMayChange, replicasProblem } from "./topic-changes.ts";
import type { Outcome } from "./topic-changes.ts";

type Request = RequestOf<typeof ALTER_PARTITION_REASSIGNMENTS>;
type Reassignment = Request["topics"][number]["partitions"][number];

type Problem = Omit<Outcome, "name">;

export async function alterPartitionReassignments(
  { topics, allowReplicationFactorChange }: Request,
  call: KafkaCall,
): Promise<ResponseOf<typeof ALTER_PARTITION_REASSIGNMENTS>> {
  const { voters } = call.brokers;
  const problems = new Map<Reassignment, Problem>();
  const outcomes = await attemptEach(call, topics, async ({ name, partitions }) => {
    checkMayChange(call, name);
    await afterEarlierChanges(call.topics, name, async () => {
      await call.readBarrier();
      const topic = call.topics.named(name);
      if (topic === undefined) throw unknownTopic(name);
      const factors = factorsOf(topic, voters.length);
      const accepted = await mapElements(call, partitions, (each) => {
        const factor = factors[each.partitionIndex];
        const problem = problemOf(each, factor, voters, allowReplicationFactorChange);
        if (problem !== undefined) problems.set(each, problem);
        else factors[each.partitionIndex] = each.replicas?.length ?? 0;
        return problem === undefined;
      });
      if (!accepted.includes(true)) return;
      const request = { name, partitions: 0, settings: factorSettings(factors) };
      await call.services.control.ask("SetTopic", request, call.access(), undefined, call.sender);
      await call.topics.readBarrier(call.ending);
    });
    return {};
  });
  const byName = new Map<string, Problem>(outcomes.map((each) => [each.name, each]));
  const responses = await mapPartitions(call, topics, (each, { name }) => {
    const topicOutcome = byName.get(name) as Problem;
    const { errorCode, errorMessage } = problems.get(each) ?? topicOutcome;
    return { partitionIndex: each.partitionIndex, errorCode, errorMessage };
  });
  return { allowReplicationFactorChange, errorCode: KAFKA_ERROR.none, responses };
}

function problemOf(
  { replicas }: Reassignment,
  factor: number | undefined,
  voters: readonly number[],
  allowsOtherFactor: boolean,
): Problem | undefined {
  const problem = (errorCode: number, errorMessage: string) => ({ errorCode, errorMessage });
  if (factor === undefined) {
    return problem(KAFKA_ERROR.unknownTopicOrPartition, "there is no such partition");
  }
  if (replicas === null) {
    return problem(KAFKA_ERROR.noReassignment, "there is no reassignment to cancel");
  }
  const invalid = replicasProblem(replicas, voters);
  if (invalid !== undefined) return problem(KAFKA_ERROR.invalidReplicaAssignment, invalid);
  if (new Set(replicas).size < replicas.length) {
    return problem(
      KAFKA_ERROR.invalidReplicaAssignment,
      "the replica list contains a duplicate broker id",
    );
  }
  if (allowsOtherFactor || replicas.length === factor) return undefined;
  const text = `the request does not allow changing the replication factor, which is ${factor}`;
  return problem(KAFKA_ERROR.invalidReplicationFactor, text);
}

/**
 * The promise of the last queued reassignment, by server and topic name. An entry is removed when its reassignment
 * finishes, so the map cannot grow beyond the topics in open requests.
 */
const running = new WeakMap<Topics, Map<string, Promise<unknown>>>();

/**
 * Serializes a topic's reassignments. One setting holds all its replication factors, so concurrent changes would
 * overwrite each other.
 */
async function afterEarlierChanges(
  topics: Topics,
  topic: string,
  change: () => Promise<void>,
): Promise<void> {
  const byTopic = running.get(topics) ?? new Map<string, Promise<unknown>>();
  const own = (byTopic.get(topic) ?? Promise.resolve()).then(change, change);
  running.set(topics, byTopic.set(topic, own));
  try {
    await own;
  } finally {
    if (byTopic.get(topic) === own) byTopic.delete(topic);
  }
}

export function listPartitionReassignments(
  _request: RequestOf<typeof LIST_PARTITION_REASSIGNMENTS>,
  call: KafkaCall,
): ResponseOf<typeof LIST_PARTITION_REASSIGNMENTS> {
  if (call.isAllowedSomewhere) return { errorCode: KAFKA_ERROR.none, topics: [] };
  const errorMessage = "the client is not permitted to access any topic";
  return { errorCode: KAFKA_ERROR.clusterDenied, errorMessage, topics: [] };
}
