/** Replaces what must differ between two servers, such as ids, so that their answers can be compared. */
import { batchEndOffset, readBatchHeader } from "../../../src/base/index.ts";
import { APIS } from "../../../src/protocols/kafka/messages/index.ts";
import { NO_TOPIC_ID } from "../../../src/server/service/index.ts";
import type { Answers } from "./interview.ts";

const UUID = /[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}/g;

/** Fields of each server's own, with their replacement. Values below 0 mean that there is none. */
const OWN: Readonly<Record<string, string>> = {
  nodeId: "a broker",
  leaderId: "a broker",
  controllerId: "a broker",
  brokerId: "a broker",
  replicaNodes: "a broker",
  isrNodes: "a broker",
  port: "a port",
  clusterId: "a cluster",
  topicId: "an id",
  leaderEpoch: "an epoch",
  producerId: "a producer",
  coordinatorEpoch: "an epoch",
  transactionStartTimeMs: "a time",
  lastTimestamp: "a time",
  logDir: "a folder",
  partitionSize: "a size",
  totalBytes: "a size",
  usableBytes: "a size",
  sessionId: "a session",
  errorMessage: "a text",
  batchIndexErrorMessage: "a text",
};

/** The text of Kafka's error 0. */
const NO_ERROR = "NONE";
/** Longer lists of settings are those of all. */
const SOME_SETTINGS_MAX = 10;

/** The features of Kafka's own versions, and a time that only quotas set. */
const LEFT_OUT: ReadonlySet<string> = new Set([
  ...["supportedFeatures", "finalizedFeatures", "finalizedFeaturesEpoch", "zkMigrationReady"],
  "throttleTimeMs",
]);

/**
 * The answers as JSON. The random part of an id becomes the question whose answer had it first, so that a
 * difference between two answers does not change the later ones.
 */
export function comparable(answers: ReadonlyMap<string, unknown>): Answers {
  const origins = new Map<string, string>();
  let question = "";
  const originOf = (id: string): string => {
    const origin = origins.get(id) ?? `<${question}>`;
    origins.set(id, origin);
    return origin;
  };
  const convert = (value: unknown, name = ""): unknown => {
    if (
      name === "configs" &&
      value !== null &&
      (value as readonly unknown[]).length > SOME_SETTINGS_MAX
    ) {
      return "all settings";
    }
    // Clients read both as an empty list.
    if (name === "abortedTransactions") return value ?? [];
    if (name === "apiKeys") return apisOf(value as readonly ApiRange[]);
    if (name === "records") return batchesOf(value as Uint8Array | null);
    if (Array.isArray(value)) return inOrder(value.map((each) => convert(each, name)));
    if (value instanceof Uint8Array) return Buffer.from(value).toString("latin1");
    if (typeof value === "object" && value !== null) {
      const fields = Object.entries(value).filter(([field]) => !LEFT_OUT.has(field));
      return Object.fromEntries(fields.map(([field, each]) => [field, convert(each, field)]));
    }
    if (name in OWN) return isNone(name, value) ? null : OWN[name];
    return typeof value === "string" ? value.replaceAll(UUID, originOf) : value;
  };
  const converted: Record<string, unknown> = {};
  for (const [title, answer] of answers) {
    question = title;
    converted[title] = convert(answer);
  }
  return converted;
}

/** Sessions begin with 1. */
function isNone(name: string, value: unknown): boolean {
  if (typeof value === "number") return value < (name === "sessionId" ? 1 : 0);
  return value === null || value === "" || value === NO_ERROR || value === NO_TOPIC_ID;
}

/** Lists have the order that the server likes. */
function inOrder(values: readonly unknown[]): unknown[] {
  const keyed = values.map((value) => ({ key: JSON.stringify(value), value }));
  return keyed.sort((a, b) => (a.key < b.key ? -1 : 1)).map(({ value }) => value);
}

interface ApiRange {
  readonly apiKey: number;
  readonly minVersion: number;
  readonly maxVersion: number;
}

/** Which versions of proglog the server does not have, and its other APIs. */
function apisOf(ranges: readonly ApiRange[]): unknown {
  const byKey = new Map(ranges.map((range) => [range.apiKey, range]));
  const missing = APIS.filter(({ key, min, max }) => {
    const { minVersion = Infinity, maxVersion = -1 } = byKey.get(key) ?? {};
    return min < minVersion || max > maxVersion;
  });
  const known = new Set(APIS.map(({ key }) => key));
  const others = ranges.map(({ apiKey }) => apiKey).filter((key) => !known.has(key));
  return { missing: missing.map(({ name }) => name), others: others.sort((a, b) => a - b) };
}

/** The offsets and the number of records of each batch. */
function batchesOf(records: Uint8Array | null): string[] {
  const batches: string[] = [];
  for (let at = 0; at < (records?.length ?? 0);) {
    const rest = (records as Uint8Array).subarray(at);
    const { baseOffset, batchLength, recordCount } = readBatchHeader(rest);
    batches.push(`${baseOffset} to ${batchEndOffset(rest) - 1}: ${recordCount}`);
    at += 12 + batchLength;
  }
  return batches;
}
