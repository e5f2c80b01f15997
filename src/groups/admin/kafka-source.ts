import { Firsts } from "#base";
import type { GroupMember, GroupPartition, GroupPosition, GroupSummary, TopicState } from "#base";
import { byText } from "#groups/kafka/core";
import { notCoordinating } from "#groups/kafka/driver";
import type { Coordinator, GroupClient, LoadedGroups } from "#groups/kafka/driver";
import type { GroupDescription, GroupTable } from "#groups/kafka/core";
import { errorOf, unknownGroup, unsuitable, withoutOffsets } from "./errors.ts";
import { ResponseBudget } from "./group-source.ts";
import type {
  CommandResponse,
  CommandRequest,
  CommandContext,
  GroupSource,
} from "./group-source.ts";
import * as limits from "./limits.ts";
import { positionOf, ProgressReader } from "./progress.ts";
import type { DecodeAssignment } from "./progress.ts";
import { offsetsAt, partitionsOf } from "./reset-offsets.ts";

/** The generation of clients that are not group members. */
const NO_GENERATION = -1;

export interface KafkaSourceOptions {
  /** Whether this server listens on a Kafka port. Without that port, members cannot ask to leave their group. */
  readonly hasPort: boolean;
  readonly decodeAssignment: DecodeAssignment;
}

/** Kafka consumer groups. A client needs permission for all of a group's topics. */
export class KafkaSource implements GroupSource {
  readonly kind = "kafka";
  readonly #command: CommandContext;
  readonly #coordinator: Coordinator;
  readonly #table: GroupTable;
  readonly #hasPort: boolean;
  readonly #progress: ProgressReader;

  constructor(command: CommandContext, groups: LoadedGroups, options: KafkaSourceOptions) {
    this.#command = command;
    this.#coordinator = groups.coordinator;
    this.#table = groups.table;
    this.#hasPort = options.hasPort;
    this.#progress = new ProgressReader(command.topics, groups.table, options.decodeAssignment);
  }

  get names(): Iterable<string> {
    return this.#coordinator.names();
  }

  has(name: string): boolean {
    return this.#coordinator.has(name);
  }

  isListed(name: string): boolean {
    return this.#coordinator.isListedFor(name, this.#command.access);
  }

  async summary(name: string): Promise<GroupSummary | undefined> {
    const group = this.#coordinator.describe(name);
    if (group === undefined) return undefined;
    let lagRecords = 0;
    await this.#progress.forEach(name, (each) => (lagRecords += each.lagRecords));
    return {
      name,
      kind: "kafka",
      state: group.groupState,
      members: group.members.length,
      lagRecords,
      owner: this.#table.owner(name),
      sizeBytes: this.#table.bytesOf(name),
      waitingLanes: 0,
      deadRecords: 0,
    };
  }

  readersOf(topic: TopicState): Iterable<string> {
    return this.#table.readersOf(topic);
  }

  lagsOf(name: string, topics: readonly TopicState[]): Promise<ReadonlyMap<string, number>> {
    return this.#progress.lags(name, new Set(topics.map(({ id }) => id)));
  }

  async describe({
    group: name,
  }: CommandRequest<"describe">): Promise<CommandResponse<"describe">> {
    const group = await this.#permitted(name);
    const first = new Firsts<GroupPartition>(
      limits.groupPartitionsShownMax,
      (a, b) => byText(a.topic, b.topic) || a.partition - b.partition,
    );
    let count = 0;
    let lagRecords = 0;
    // With Kafka's classic group protocol, the stored assignments are outdated during a rebalance. Report which member
    // owns each partition only once such a group is stable.
    const hasOwners = group.isModern ?? group.groupState === "Stable";
    await this.#progress.forEach(name, (progress) => {
      count += 1;
      lagRecords += progress.lagRecords;
      first.add(hasOwners ? progress : { ...progress, member: null });
    });
    const members = new ResponseBudget().take<GroupMember>(
      group.members.map((member) => ({
        id: member.memberId,
        instanceId: member.groupInstanceId,
        clientId: member.clientId,
        clientHost: member.clientHost,
      })),
      ({ id, instanceId, clientId, clientHost }) => [id, instanceId, clientId, clientHost],
    );
    const partitions = new ResponseBudget().take(first.take(), ({ topic, member }) => [
      topic,
      member,
    ]);
    const omitted = group.members.length - members.length + count - partitions.length;
    const { groupState: state, protocolType } = group;
    return {
      name,
      kind: "kafka",
      state,
      protocolType,
      ...(group.members.length > 0 && { groupProtocol: group.isModern ? "consumer" : "classic" }),
      lagRecords,
      members,
      topics: [],
      partitions,
      omitted,
    };
  }

  async reset({
    group,
    topic,
    partition,
    to,
    order,
  }: CommandRequest<"reset">): Promise<CommandResponse<"reset">> {
    await this.#permitted(group);
    if (order !== undefined || to === undefined) throw onlyConsumers(group, "ordering modes");
    if (!topic) throw unsuitable(group, "is a Kafka group, so specify its topic with --topic");
    if (to === "none") return this.#deleteOffsets(group, topic, partition);
    return this.#command.fence.pinning(topic, () => this.#commit(group, topic, partition, to));
  }

  async #commit(
    group: string,
    topic: string,
    partition: number | undefined,
    to: GroupPosition,
  ): Promise<CommandResponse<"reset">> {
    const { topics } = this.#command;
    const offsets = await offsetsAt(partitionsOf(topics, topic, partition), to, this.#command);
    const partitions = offsets.map((each) => ({
      partition: each.partition,
      oldOffset: positionOf(this.#table.offset(group, each)),
      newOffset: each.offset,
    }));
    // The coordinator rejects this commit while the group has members.
    const { errorCodes } = await this.#coordinator.handle<"commit">(
      group,
      {
        kind: "commit",
        version: 0,
        generationId: NO_GENERATION,
        memberId: "",
        instanceId: null,
        offsets: offsets.map((each) => ({ leaderEpoch: -1, metadata: "", ...each })),
      },
      this.#client,
    );
    this.#throwFirstError(errorCodes, group);
    return { topic, partitions };
  }

  async #deleteOffsets(
    group: string,
    topic: string,
    partition: number | undefined,
  ): Promise<CommandResponse<"reset">> {
    // A hold without offsets covers the whole topic, so it cannot end for one partition.
    const vacated = partition === undefined ? this.#table.vacatedTopicIdsOf(group) : [];
    const partitions = partitionsOf(this.#command.topics, topic, partition)
      .map((each) => ({ topic, topicId: each.topicId, partition: each.partition }))
      .filter(
        (each) => this.#table.offset(group, each) !== undefined || vacated.includes(each.topicId),
      );
    if (partitions.length === 0) throw withoutOffsets(group, topic);
    const { errorCode, errorCodes } = await this.#coordinator.handle<"deleteOffsets">(
      group,
      { kind: "deleteOffsets", partitions },
      this.#client,
    );
    this.#throwFirstError([errorCode, ...errorCodes], group);
    return { topic, partitions: [] };
  }

  async delete({ group }: CommandRequest<"delete">): Promise<CommandResponse<"delete">> {
    await this.#permitted(group);
    const request = { kind: "delete" } as const;
    const { errorCode } = await this.#coordinator.handle<"delete">(group, request, this.#client);
    this.#throwFirstError([errorCode], group);
    return {};
  }

  async redrive({ group }: CommandRequest<"redrive">): Promise<never> {
    await this.#permitted(group);
    throw onlyConsumers(group, "dead letters");
  }

  async change({ group }: CommandRequest<"change">): Promise<never> {
    await this.#permitted(group);
    throw onlyConsumers(group, "pauses, retries or dead letters");
  }

  skip(request: CommandRequest<"skip">): Promise<never> {
    return this.redrive(request);
  }

  /** Rejects unless the group exists and the client may use it. */
  async #permitted(name: string): Promise<GroupDescription> {
    const rejection = await this.#coordinator.readRejection(name, this.#command.access);
    if (rejection !== undefined) throw rejection;
    if (this.#coordinator.table !== this.#table) throw notCoordinating();
    const group = this.has(name) ? this.#coordinator.describe(name) : undefined;
    if (group === undefined) throw unknownGroup(name);
    return group;
  }

  get #client(): GroupClient {
    const { access } = this.#command;
    return { subject: access?.caller.subject ?? "", access, isOperator: true };
  }

  #throwFirstError(codes: readonly number[], group: string): void {
    const error = errorOf(codes.find((code) => code !== 0) ?? 0, group, this.#hasPort);
    if (error !== undefined) throw error;
  }
}

function onlyConsumers(group: string, what: string): Error {
  return unsuitable(
    group,
    `is a Kafka group, so it does not support ${what}: reset its offsets instead`,
  );
}
