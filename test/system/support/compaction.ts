import assert from "node:assert/strict";
import type { Client } from "../../../src/clients/node/index.ts";
import { until } from "../kafka/tools/until.ts";

/** The flags of a server that finds a due round soon. */
export const COMPACTION_FLAGS: readonly string[] = ["--compaction-interval", "100ms"];
/** The settings of a topic whose records are due soon after their append. */
export const FREQUENT_ROUNDS: Readonly<Record<string, string>> = { "segment.ms": "200" };

/** What a reader finds in all partitions. Offsets do not tell that, because markers have some. */
interface Census {
  readonly records: number;
  readonly keys: number;
}

async function censusOf(client: Client, name: string): Promise<Census> {
  const topic = client.topic(name, { partition: "all" });
  const keys = new Set<string>();
  let records = 0;
  for await (const { partition, key } of topic.records({ consistency: "linearizable" })) {
    keys.add(`${partition} ${Buffer.from(key ?? []).toString("hex")}`);
    records += 1;
  }
  return { records, keys: keys.size };
}

/** Resolves when each key of a topic has one record. */
export function untilCompacted(client: Client, name: string): Promise<Census> {
  return until(`${name} is compacted`, async () => {
    const census = await censusOf(client, name);
    return census.records === census.keys ? census : undefined;
  });
}

/**
 * Changes the settings of a topic, so that its first round is due. Resolves with the number of records
 * that it removed, and rejects if there were none.
 */
export async function compactNow(
  client: Client,
  name: string,
  settings: Readonly<Record<string, string>> = FREQUENT_ROUNDS,
): Promise<number> {
  const before = await censusOf(client, name);
  assert.ok(before.records > before.keys, `${name} has no replaced record`);
  await client.changeTopic(name, { settings });
  const after = await untilCompacted(client, name);
  assert.ok(after.keys >= before.keys, `${name} had ${before.keys} keys, and has ${after.keys}`);
  return before.records - before.keys;
}
