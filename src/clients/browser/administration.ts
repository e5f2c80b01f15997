/** The transport of `Admin` over HTTP, and the descriptions of topics. */
import { checkTopicName, type PartitionCompaction, renamedKeys, type TopicInfo } from "#base";
import type { AdminPorts } from "#clients/core";
import { httpRequestOf, responseFromJson } from "#api/methods";
import { bodyOf, type Endpoint } from "./endpoint.ts";
import { asObject, asObjects, type Json, unreadable } from "./record-json.ts";

export function adminPorts(endpoint: Endpoint): AdminPorts {
  return {
    warnings: endpoint.warnings,
    async call(name, request, signal) {
      const { path, body } = httpRequestOf(name, request);
      const json = await (body === undefined
        ? endpoint.get(path, signal, bodyOf)
        : endpoint.post(path, body, signal));
      const response = responseFromJson(name, json);
      if (response === undefined) throw unreadable();
      return response;
    },
    async listTopics(prefix, after, signal) {
      const path = `/v1/topics?${new URLSearchParams({ prefix, after }).toString()}`;
      const { topics, more } = await endpoint.get(path, signal, bodyOf);
      return { topics: asObjects(topics).map(topicFromJson), more: more === true };
    },
  };
}

export async function describeTopic(
  endpoint: Endpoint,
  name: string,
  signal: AbortSignal | undefined,
): Promise<TopicInfo> {
  checkTopicName(name);
  return topicFromJson(await endpoint.get(`/v1/topics/describe?topic=${name}`, signal, bodyOf));
}

function topicFromJson(topic: Json): TopicInfo {
  const { name, id, settings, compaction: state, partitions } = topic;
  return {
    name: String(name),
    id: String(id),
    settings: asObject(settings) as TopicInfo["settings"],
    ...((state === "enabled" || state === "disabled") && { compaction: state }),
    partitions: asObjects(partitions).map((each) => {
      const { lowest, next, stable, size_bytes: sizeBytes, compaction } = each;
      return {
        lowest: Number(lowest),
        next: Number(next),
        ...(typeof stable === "number" && { stable }),
        sizeBytes: Number(sizeBytes),
        ...(compaction !== undefined && {
          compaction: renamedKeys(asObject(compaction), camelCased) as PartitionCompaction,
        }),
      };
    }),
  };
}

function camelCased(key: string): string {
  return key.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase());
}
