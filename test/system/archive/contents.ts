/** Everything that clients can read from a server, to compare a restored log with its original. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { ClusterClient, connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";

export interface PartitionContents {
  readonly lowest: number;
  readonly next: number;
  /** For each record: offset, timestamp, key, and the digest of its value. */
  readonly records: readonly string[];
}

export interface Contents {
  /** By `topic/partition`. Internal topics are missing, because each new leader may write them again. */
  readonly partitions: Readonly<Record<string, PartitionContents>>;
  readonly settings: Readonly<Record<string, unknown>>;
  /** The committed offsets by group and `topic/partition`. */
  readonly groups: Readonly<Record<string, Readonly<Record<string, number | null>>>>;
}

const FRESH = { consistency: "linearizable" } as const;
const PATIENT = { attemptsMax: 1_000, delayMsMin: 10, delayMsMax: 100 };

export function digestOf(value: Uint8Array | string | null): string {
  return value === null ? "erased" : createHash("sha256").update(value).digest("base64");
}

/** Reads the records from this server, not from others of its cluster. Each offset must have a record. */
export async function contentsOf(address: string): Promise<Contents> {
  const contents = await contentsWithGapsOf(address);
  for (const [name, { lowest, next, records }] of Object.entries(contents.partitions)) {
    assert.equal(records.length, next - lowest, `the records of ${name}`);
  }
  return contents;
}

/** The same for a log with transactions or compaction. */
export async function contentsWithGapsOf(address: string): Promise<Contents> {
  await using client = connect(`ipv4:${address}`, { retry: PATIENT });
  const partitions = { "default/0": await partitionOf(client, "default", 0) };
  const settings: Record<string, unknown> = {};
  for await (const topic of client.topics()) {
    if (topic.name.startsWith("__")) continue;
    // The first half of an id is from the cluster id, which a restore changes.
    settings[topic.name] = { id: topic.id.slice(-17), ...topic.settings };
    for (const partition of topic.partitions.keys()) {
      const found = await partitionOf(client, topic.name, partition);
      Object.assign(partitions, { [`${topic.name}/${partition}`]: found });
    }
  }
  return { partitions, settings, groups: await groupsOf(address) };
}

async function partitionOf(
  client: Client,
  name: string,
  partition: number,
): Promise<PartitionContents> {
  const topic = client.topic(name, { partition });
  const { lowest, next } = await topic.offsets(FRESH);
  const records: string[] = [];
  for await (const { offset, timestampMs, key, value } of topic.records(FRESH)) {
    records.push(
      `${offset} ${timestampMs} ${Buffer.from(key ?? []).toString()} ${digestOf(value)}`,
    );
  }
  return { lowest, next, records };
}

export async function groupsOf(address: string): Promise<Contents["groups"]> {
  await using operator = new ClusterClient(address);
  const groups: Record<string, Record<string, number | null>> = {};
  for (const { name } of (await operator.ask("ListGroups", { prefix: "", limit: 0 })).groups) {
    const { partitions } = await operator.ask("DescribeGroup", { group: name });
    groups[name] = Object.fromEntries(
      partitions.map(({ topic, partition, committed }) => [`${topic}/${partition}`, committed]),
    );
  }
  return groups;
}

/** Returns the number of records. Compares one partition at a time, so that a difference is short. */
export function assertSame(found: Contents, wanted: Contents): number {
  assert.deepEqual(found.settings, wanted.settings);
  assert.deepEqual(found.groups, wanted.groups);
  assert.deepEqual(Object.keys(found.partitions), Object.keys(wanted.partitions));
  let count = 0;
  for (const [name, { lowest, next, records }] of Object.entries(wanted.partitions)) {
    const other = found.partitions[name] ?? assert.fail();
    assert.deepEqual([name, other.lowest, other.next], [name, lowest, next]);
    for (const [at, record] of records.entries()) assert.equal(other.records[at], record, name);
    assert.equal(other.records.length, records.length, `the records of ${name}`);
    count += records.length;
  }
  return count;
}
