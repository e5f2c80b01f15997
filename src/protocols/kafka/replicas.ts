/**
 * Computes the replica lists reported to Kafka clients. In reality every server stores every partition. But admin tools
 * alter or recreate a topic whose replication factor differs from the one they requested, so the requested factor is
 * stored in the topic's settings and reported back.
 */
import { KAFKA_NOTE } from "#base";
import type { TopicSettings } from "#base";
import { absentBrokerId } from "./brokers.ts";
import type { Brokers } from "./brokers.ts";

/**
 * The note (hidden setting) with each partition's replication factor, such as `3,3,2`. The last factor also applies to
 * all later partitions.
 */
const FACTORS = `${KAFKA_NOTE}replicas`;

/**
 * Validates the stored replication factors, because non-Kafka clients can put any text into that setting. A factor may
 * have at most two digits, because responses list that many replicas for each partition.
 */
const FACTORS_PATTERN = /^[1-9]\d?(?:,[1-9]\d?)*$/;

/** The replication factor of each partition of a topic. Defaults to the number of voters. */
export function factorsOf(
  { settings, partitionCount }: { settings: TopicSettings; partitionCount: number },
  votersCount: number,
): number[] {
  const stated = statedFactors(settings);
  const last = stated.at(-1) ?? votersCount;
  return Array.from({ length: partitionCount }, (_, partition) => stated[partition] ?? last);
}

/** The per-partition replication factors that a client requested for the topic. Empty if no client specified one. */
export function statedFactors(settings: TopicSettings): number[] {
  const text = settings[FACTORS] ?? "";
  return FACTORS_PATTERN.test(text) ? text.split(",").map(Number) : [];
}

/** Encodes per-partition replication factors as the hidden topic setting `FACTORS`. */
export function factorSettings(factors: readonly number[]): TopicSettings {
  if (factors.length === 0) return {};
  const count = factors.findLastIndex((factor) => factor !== factors.at(-1)) + 2;
  return { [FACTORS]: factors.slice(0, count).join(",") };
}

export interface Replicas {
  readonly replicaNodes: readonly number[];
  readonly isrNodes: readonly number[];
  readonly offlineReplicas: readonly number[];
}

/**
 * Builds a partition's replica lists. The leader comes first, which makes it the preferred replica in Kafka's terms. If
 * the cluster has fewer voters than the replication factor, the missing replicas are reported as offline, just as Kafka
 * does after losing a broker.
 */
export function replicasOf(factor: number, brokers: Brokers): Replicas {
  const { leaderId, voters, unavailable } = brokers;
  const servers = leaderId === -1 ? voters : [leaderId, ...voters.filter((id) => id !== leaderId)];
  const present = servers.slice(0, factor);
  const absent = Array.from({ length: factor - present.length }, (_, at) => absentBrokerId(at));
  return {
    replicaNodes: [...present, ...absent],
    isrNodes: present.filter((id) => !unavailable.has(id)),
    offlineReplicas: [...present.filter((id) => unavailable.has(id)), ...absent],
  };
}
