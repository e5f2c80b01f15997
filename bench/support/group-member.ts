import { encodeBatch } from "../../src/base/index.ts";
import { GROUP_ERROR } from "../../src/groups/kafka/core/index.ts";
import {
  CREATE_TOPICS,
  HEARTBEAT,
  JOIN_GROUP,
  OFFSET_COMMIT,
  PRODUCE,
  SYNC_GROUP,
} from "../../src/protocols/kafka/messages/index.ts";
import type { KafkaSocket } from "./kafka-socket.ts";

const TOPIC = "shared";
const PROTOCOL_TYPE = "consumer";
/** Long enough that members stay while another figure is measured. */
const TIMEOUT_MS = 10 * 60_000;
/** The size of a subscription to one topic, and of an assignment of a few partitions. */
const SUBSCRIPTION = Buffer.alloc(50);
const ASSIGNMENT = Buffer.alloc(50);
/** The size of an entry with one committed offset. */
const RECORDS = encodeBatch([{ value: Buffer.alloc(50) }], { nowMs: Date.now() });

/** A consumer that reads nothing: only its requests to the coordinator of its group. */
export class GroupMember {
  readonly #socket: KafkaSocket;
  readonly #groupId: string;
  readonly #partition: number;
  #memberId = "";
  #generationId = -1;
  #isLeader = false;

  constructor(socket: KafkaSocket, groupId: string, partition: number) {
    this.#socket = socket;
    this.#groupId = groupId;
    this.#partition = partition;
  }

  /** A first request of any kind, because the server closes connections that stay silent. */
  async greet(): Promise<void> {
    await this.#beat();
  }

  /** Creates the topic of all members. */
  async createTopic(numPartitions: number): Promise<void> {
    const topics = [{ name: TOPIC, numPartitions, replicationFactor: -1 }];
    const answer = await this.#socket.ask(CREATE_TOPICS, 5, { topics });
    check("CreateTopics", answer.topics[0]?.errorCode);
  }

  /** Joins the group, or joins it again. Resolves when the member has its assignment. */
  async join(): Promise<void> {
    for (;;) {
      const joined = await this.#socket.ask(JOIN_GROUP, 9, {
        groupId: this.#groupId,
        memberId: this.#memberId,
        protocolType: PROTOCOL_TYPE,
        sessionTimeoutMs: TIMEOUT_MS,
        rebalanceTimeoutMs: TIMEOUT_MS,
        protocols: [{ name: "range", metadata: SUBSCRIPTION }],
      });
      this.#memberId = joined.memberId;
      if (joined.errorCode === GROUP_ERROR.memberIdRequired) continue;
      check("JoinGroup", joined.errorCode);
      this.#generationId = joined.generationId;
      this.#isLeader = joined.leader === joined.memberId;
      const synced = await this.#socket.ask(SYNC_GROUP, 5, {
        ...this.#identity,
        protocolType: PROTOCOL_TYPE,
        protocolName: joined.protocolName,
        assignments: joined.members.map(({ memberId }) => ({ memberId, assignment: ASSIGNMENT })),
      });
      if (synced.errorCode === GROUP_ERROR.rebalanceInProgress) continue;
      check("SyncGroup", synced.errorCode);
      return;
    }
  }

  /** Takes part in a rebalance, which the leader of the group begins. */
  async rebalance(): Promise<void> {
    let errorCode = await this.#beat();
    while (!this.#isLeader && errorCode === GROUP_ERROR.none) errorCode = await this.#beat();
    await this.join();
  }

  async heartbeat(): Promise<void> {
    check("Heartbeat", await this.#beat());
  }

  async commit(): Promise<void> {
    const { groupId, generationId, memberId } = this.#identity;
    const committed = { committedOffset: 1, committedMetadata: "" };
    const { topics } = await this.#socket.ask(OFFSET_COMMIT, 8, {
      groupId,
      memberId,
      generationIdOrMemberEpoch: generationId,
      topics: [{ name: TOPIC, partitions: [{ partitionIndex: this.#partition, ...committed }] }],
    });
    check("OffsetCommit", topics[0]?.partitions[0]?.errorCode);
  }

  /** Appends one record, as a producer that waits for each. */
  async produce(): Promise<void> {
    const partitionData = [{ index: 0, records: RECORDS }];
    const { responses } = await this.#socket.ask(PRODUCE, 9, {
      acks: -1,
      timeoutMs: TIMEOUT_MS,
      topicData: [{ name: TOPIC, partitionData }],
    });
    check("Produce", responses[0]?.partitionResponses[0]?.errorCode);
  }

  get #identity(): { groupId: string; generationId: number; memberId: string } {
    return {
      groupId: this.#groupId,
      generationId: this.#generationId,
      memberId: this.#memberId,
    };
  }

  async #beat(): Promise<number> {
    return (await this.#socket.ask(HEARTBEAT, 4, this.#identity)).errorCode;
  }
}

function check(request: string, errorCode: number | undefined): void {
  if (errorCode === GROUP_ERROR.none) return;
  throw new Error(`${request} was answered with the error ${String(errorCode)}`);
}
