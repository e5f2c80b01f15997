/** The admin methods that change topics and their retention. */
import type { ControlRequest, ControlResponse } from "#api/methods";
import { retentionOf } from "#base";
import type { RetentionSettings } from "#base";
import type { Replica } from "#cluster/replica";
import type { Consumers } from "#groups/consumers/driver";
import { partitionNamed } from "#storage/log";
import type { SomeHandlers } from "./leader-methods.ts";
import { partitionOf, topicOf } from "./request-fields.ts";

export function topicMethods(
  replica: Replica,
  consumers: Pick<Consumers, "ensureDeadTopic" | "dropCopies">,
): SomeHandlers {
  return {
    CreateTopic: (request) => changeTopic(replica, "create", request),
    SetTopic: async (request) => {
      await consumers.ensureDeadTopic(request.name);
      return changeTopic(replica, "set", request);
    },
    TruncateTopic: async ({ name }, _access, signal) => {
      const ends = await replica.retention.truncateTopic(name, signal);
      await consumers.dropCopies(name, new Map(ends.entries()));
      return { partitions: ends.map((lowest, partition) => ({ partition, lowest })) };
    },
    SetRetention: async (request) => {
      await consumers.ensureDeadTopic(partitionOf(request).topic);
      return setRetention(replica, request);
    },
    DeleteBefore: async (request) => {
      const response = await deleteBefore(replica, request);
      const { topic, partition } = partitionOf(request);
      await consumers.dropCopies(topic, new Map([[partition, request.offset]]));
      return response;
    },
  };
}

async function changeTopic(
  replica: Replica,
  kind: "create" | "set",
  { name, partitions, settings = {}, creator }: ControlRequest<"CreateTopic">,
): Promise<ControlResponse<"CreateTopic">> {
  await replica.appends.changeTopic({
    kind,
    name,
    partitions: partitions || undefined,
    settings,
    creator,
  });
  return {};
}

async function setRetention(
  replica: Replica,
  request: ControlRequest<"SetRetention">,
): Promise<RetentionSettings> {
  const topic = topicOf(request);
  if (topic !== undefined) return setTopicRetention(replica, topic, request);
  const { retentionBytes, retentionMs } = replica.retention.rule;
  await replica.retention.set({
    retentionBytes: request.retentionBytes ?? retentionBytes,
    retentionMs: request.retentionMs ?? retentionMs,
  });
  return replica.retention.rule;
}

async function setTopicRetention(
  replica: Replica,
  name: string,
  request: ControlRequest<"SetRetention">,
): Promise<RetentionSettings> {
  // In the request, 0 means no limit. It maps to an empty string, which removes the topic's setting.
  const textOf = (limit: number): string => (limit === 0 ? "" : String(limit));
  const { retentionBytes, retentionMs } = request;
  const settings = {
    ...(retentionBytes !== undefined && { "retention.bytes": textOf(retentionBytes) }),
    ...(retentionMs !== undefined && { "retention.ms": textOf(retentionMs) }),
  };
  await replica.appends.changeTopic({ kind: "set", name, settings });
  const present = retentionOf(replica.topicTable.named(name)?.settings ?? {});
  return {
    retentionBytes: Math.max(0, present.retentionBytes),
    retentionMs: Math.max(0, present.retentionMs),
  };
}

async function deleteBefore(
  replica: Replica,
  request: ControlRequest<"DeleteBefore">,
): Promise<ControlResponse<"DeleteBefore">> {
  const of = partitionOf(request);
  await replica.retention.removeBefore(of, request.offset);
  // The topic may have been deleted meanwhile.
  const id = partitionNamed(replica.topicTable, of);
  return {
    lowest: id === undefined ? request.offset : replica.partitions.recordsOf(id).lowestOffset,
  };
}
