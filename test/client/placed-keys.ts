/** Records with keys, and the partitions in which they belong. */
import assert from "node:assert/strict";
import { partitionOfKey } from "../../src/base/index.ts";
import type { Client } from "../../src/clients/node/index.ts";

export interface Keyed {
  readonly key: string;
  readonly value: string;
}

export function keyed(length: number, prefix: string): Keyed[] {
  return Array.from({ length }, (_, at) => ({ key: `key-${at % 23}`, value: `${prefix} ${at}` }));
}

export function placeOf(key: string, count: number): number {
  return partitionOfKey(Buffer.from(key), count);
}

/** Each partition has exactly its share of `records`, in their order. Only values with "after" count. */
export async function assertPlaced(
  client: Client,
  name: string,
  count: number,
  records: readonly Keyed[],
): Promise<void> {
  const expected = Array.from({ length: count }, (): string[] => []);
  const found = structuredClone(expected);
  for (const { key, value } of records) expected[placeOf(key, count)]?.push(value);
  const topic = client.topic(name, { partition: "all" });
  for await (const record of topic.records({ consistency: "linearizable" })) {
    if (record.text().startsWith("after")) found[record.partition]?.push(record.text());
  }
  assert.deepEqual(found, expected);
}
