import { setImmediate as nextTurn } from "node:timers/promises";
import { ProglogError } from "../base/index.ts";
import type { CommittedPartition, GroupDescription, ListedGroup } from "../groups/index.ts";
import { findPartition, firstAtTime } from "../service/index.ts";
import type { CallAccess, GroupControl, PartitionReader, Topics } from "../service/index.ts";
import type { GroupAccess, LoadedGroups } from "./admin-access.ts";
import {
  errorOf,
  notCoordinating,
  searchTooLong,
  unknownGroup,
  withoutOffsets,
} from "./admin-errors.ts";
import type { GroupClient } from "./coordinator.ts";
import * as limits from "./limits.ts";
import { positionOf, ProgressReader } from "./progress.ts";
import type { DecodeAssignment } from "./progress.ts";
import { byText, Firsts } from "./top-n.ts";

type Asked<Name extends keyof GroupControl> = Parameters<GroupControl[Name]>[0];
type Answered<Name extends keyof GroupControl> = Awaited<ReturnType<GroupControl[Name]>>;
type Member = Answered<"describe">["members"][number];
type Partition = Answered<"describe">["partitions"][number];
type Reset = Answered<"reset">["partitions"][number];

/** The size of an element of an answer without its texts. */
const ELEMENT_BYTES = 32;
/** The part of a command's time that the searches of a reset may take. The rest is for the commit. */
const SEARCH_TIME_SHARE = 0.8;
/** The generation of clients that are no members. */
const NO_GENERATION = -1;

/** Answers the commands of operators about consumer groups, on the leader. */
export class GroupAdmin implements GroupControl {
  readonly #topics: Topics;
  readonly #access: GroupAccess;
  readonly #decodeAssignment: DecodeAssignment;

  constructor(topics: Topics, access: GroupAccess, decodeAssignment: DecodeAssignment) {
    this.#topics = topics;
    this.#access = access;
    this.#decodeAssignment = decodeAssignment;
  }

  async list(
    { prefix, after, limit }: Asked<"list">,
    access?: CallAccess,
  ): Promise<Answered<"list">> {
    // A former leader does not have the latest commits.
    await this.#topics.readBarrier();
    return this.#access.use(async ({ coordinator, table }) => {
      const count = Math.min(limit || limits.groupsListedMax, limits.groupsListedMax);
      // One more shows whether there are more.
      const first = new Firsts<ListedGroup>(count + 1, (a, b) => byText(a.groupId, b.groupId));
      let seen = 0;
      for (const group of coordinator.list()) {
        if (++seen % limits.groupElementsPerTurn === 0) await nextTurn();
        const { groupId: name } = group;
        const isLater = after === undefined || name > after;
        if (isLater && name.startsWith(prefix) && coordinator.isListedFor(name, access))
          first.add(group);
      }
      const found = first.take();
      const groups: Answered<"list">["groups"][number][] = [];
      const progress = new ProgressReader(this.#topics, table, this.#decodeAssignment);
      let bytes = 0;
      for (const { groupId: name, groupState: state } of found.slice(0, count)) {
        bytes += ELEMENT_BYTES + Buffer.byteLength(name);
        if (bytes > limits.groupAnswerBytesMax && groups.length > 0) break;
        const members = coordinator.describe(name)?.members.length ?? 0;
        let lagRecords = 0;
        await progress.forEach(name, (each) => (lagRecords += each.lagRecords));
        groups.push({
          name,
          state,
          members,
          lagRecords,
          owner: table.owner(name),
          sizeBytes: table.bytesOf(name),
        });
      }
      // The groups of a coordinator that was deposed meanwhile are incomplete.
      if (coordinator.table !== table) throw notCoordinating();
      return { groups, more: groups.length < found.length };
    });
  }

  async describe(
    { group: name }: Asked<"describe">,
    access?: CallAccess,
  ): Promise<Answered<"describe">> {
    return this.#withGroup(name, access, async ({ table }, group) => {
      const first = new Firsts<Partition>(
        limits.groupPartitionsShownMax,
        (a, b) => byText(a.topic, b.topic) || a.partition - b.partition,
      );
      let count = 0;
      let lagRecords = 0;
      const isStable = group.groupState === "Stable";
      await new ProgressReader(this.#topics, table, this.#decodeAssignment).forEach(
        name,
        (progress) => {
          count += 1;
          lagRecords += progress.lagRecords;
          first.add(isStable ? progress : { ...progress, member: null });
        },
      );
      const members = fitting<Member>(
        group.members.map((member) => ({
          id: member.memberId,
          instanceId: member.groupInstanceId,
          clientId: member.clientId,
          clientHost: member.clientHost,
        })),
        ({ id, instanceId, clientId, clientHost }) => [id, instanceId, clientId, clientHost],
      );
      const partitions = fitting(first.take(), ({ topic, member }) => [topic, member]);
      const omitted = group.members.length - members.length + count - partitions.length;
      const { groupState: state, protocolType } = group;
      return { name, state, protocolType, lagRecords, members, partitions, omitted };
    });
  }

  async reset(
    { group, topic, partition, to }: Asked<"reset">,
    access?: CallAccess,
  ): Promise<Answered<"reset">> {
    access?.check(topic);
    if (to === "none") return this.#deleteOffsets({ group, topic, partition }, access);
    // A server that forwards the command gives up, and offsets must not change after it has said so.
    const endMs = performance.now() + limits.controlTimeoutMs * SEARCH_TIME_SHARE;
    return this.#withGroup(group, access, async ({ coordinator, table }) => {
      const partitions: Reset[] = [];
      const offsets: CommittedPartition[] = [];
      for (const log of partitionsOf(this.#topics, topic, partition)) {
        const { topicId, partition: number } = log;
        const offset = await offsetAt(log, to);
        if (to instanceof Date && performance.now() > endMs) throw searchTooLong(topic, number);
        const place = { topicId, partition: number };
        const oldOffset = positionOf(table.offset(group, place));
        partitions.push({ partition: number, oldOffset, newOffset: offset });
        offsets.push({ ...place, offset, leaderEpoch: -1, metadata: "" });
      }
      // The coordinator refuses this while the group has members.
      const { errorCodes } = await coordinator.handle<"commit">(
        group,
        {
          kind: "commit",
          version: 0,
          generationId: NO_GENERATION,
          memberId: "",
          instanceId: null,
          offsets,
        },
        clientOf(access),
      );
      this.#throwError(errorCodes.find((code) => code !== 0) ?? 0, group);
      return { partitions };
    });
  }

  #deleteOffsets(
    { group, topic, partition }: Omit<Asked<"reset">, "to">,
    access: CallAccess | undefined,
  ): Promise<Answered<"reset">> {
    return this.#withGroup(group, access, async ({ coordinator, table }) => {
      const partitions = partitionsOf(this.#topics, topic, partition)
        .map((each) => ({ topic, topicId: each.topicId, partition: each.partition }))
        .filter((each) => table.offset(group, each) !== undefined);
      if (partitions.length === 0) throw withoutOffsets(group, topic);
      const request = { kind: "deleteOffsets", partitions } as const;
      const { errorCode, errorCodes } = await coordinator.handle<"deleteOffsets">(
        group,
        request,
        clientOf(access),
      );
      this.#throwError([errorCode, ...errorCodes].find((code) => code !== 0) ?? 0, group);
      return { partitions: [] };
    });
  }

  async delete({ group }: Asked<"delete">, access?: CallAccess): Promise<Answered<"delete">> {
    return this.#withGroup(group, access, async ({ coordinator }) => {
      const { errorCode } = await coordinator.handle<"delete">(
        group,
        { kind: "delete" },
        clientOf(access),
      );
      this.#throwError(errorCode, group);
      return {};
    });
  }

  /** Rejects unless the group exists and the client may use it. */
  async #withGroup<Answer>(
    name: string,
    access: CallAccess | undefined,
    work: (groups: LoadedGroups, group: GroupDescription) => Promise<Answer>,
  ): Promise<Answer> {
    await this.#topics.readBarrier();
    return this.#access.use(async (groups) => {
      const { coordinator, table } = groups;
      const refusal = await coordinator.refusalToRead(name, access);
      if (refusal !== undefined) throw refusal;
      const group = coordinator.describe(name);
      if (group !== undefined) return work(groups, group);
      throw unknownGroup(name, table.groupIds, (each) => coordinator.isListedFor(each, access));
    });
  }

  #throwError(code: number, group: string): void {
    const error = errorOf(code, group, this.#access.hasPort);
    if (error !== undefined) throw error;
  }
}

function clientOf(access: CallAccess | undefined): GroupClient {
  return { subject: access?.caller.subject ?? "", access };
}

/** The first elements whose texts fit into half of an answer. */
function fitting<Element>(
  elements: readonly Element[],
  textsOf: (element: Element) => readonly (string | null)[],
): readonly Element[] {
  let bytes = 0;
  const end = elements.findIndex((element) => {
    bytes += ELEMENT_BYTES;
    for (const text of textsOf(element)) bytes += Buffer.byteLength(text ?? "");
    return bytes > limits.groupAnswerBytesMax / 2;
  });
  return end < 0 ? elements : elements.slice(0, end);
}

/** One partition of a topic, or all of them. Throws `UNKNOWN_LOG`. */
function partitionsOf(
  topics: Topics,
  topic: string,
  wanted: number | undefined,
): PartitionReader[] {
  const find = (partition: number): PartitionReader => findPartition(topics, { topic, partition });
  if (wanted !== undefined) return [find(wanted)];
  const length = topics.named(topic)?.partitionCount ?? 1;
  return Array.from({ length }, (_, partition) => find(partition));
}

/** The offset of a position, as for a consumer that begins there. */
async function offsetAt(
  log: PartitionReader,
  to: Exclude<Asked<"reset">["to"], "none">,
): Promise<number> {
  if (to === "start") return log.lowestOffset;
  if (to === "end") return log.highWatermark;
  if (to instanceof Date) {
    // Records that are appended during the search must be read too.
    const end = log.highWatermark;
    return (await firstAtTime(log, to.getTime()))?.offset ?? end;
  }
  const { topic, partition, lowestOffset: lowest, highWatermark: next } = log;
  if (to >= lowest && to <= next) return to;
  throw new ProglogError(
    "OFFSET_OUT_OF_RANGE",
    `partition ${partition} of ${topic} has no offset ${to}: give one from ${lowest} to ${next}, which is its end`,
    {
      details: { lowest: String(lowest), highest: String(next - 1), next: String(next) },
      notAppended: true,
    },
  );
}
