/** Kafka's own test of compaction, which compares the last record of each key with what it has sent. */
import assert from "node:assert/strict";
import { join } from "node:path";
import * as zlib from "node:zlib";
import { connect } from "../../../../src/clients/node/index.ts";
import { ClusterProcesses } from "../../support/cluster.ts";
import { COMPACTION_FLAGS, FREQUENT_ROUNDS, untilCompacted } from "../../support/compaction.ts";
import type { Codec } from "../kafka-clients.ts";
import { classPath, TOOLS } from "./install.ts";
import { JavaProcess, withOutput } from "./java.ts";
import { until } from "./until.ts";

const TESTER = "org.apache.kafka.tools.LogCompactionTester";
const TOPICS = 2;
/** Only the time in which this test must notice that all records are sent. */
const SLEEP_SECONDS = 2;
/** Rounds also drop tombstones, so that a deleted key could return. */
const SETTINGS = { "delete.retention.ms": "100", ...FREQUENT_ROUNDS };

export interface TestedRecords {
  readonly produced: number;
  readonly removed: number;
}

/** Whether the servers, which run on this Node, can decode the codec. */
export function canCompact(codec: Codec): boolean {
  return codec !== "zstd" || "zstdDecompress" in zlib;
}

/** Sends this number of records to each of two topics on three servers. A tenth of them are tombstones. */
export async function runCompactionTester(
  folder: string,
  codec: Codec,
  records: number,
): Promise<TestedRecords> {
  const path = await classPath(TOOLS);
  await using cluster = await ClusterProcesses.start({
    folder: join(folder, "servers"),
    flags: [...COMPACTION_FLAGS, "--kafka-group-delay", "0"],
    hasKafka: true,
  });
  await using client = connect(cluster.addresses.join(","));
  const args = Object.entries({
    "bootstrap-server": cluster.kafkaAddresses,
    "compression-type": codec,
    messages: records,
    topics: TOPICS,
    "percent-deletes": 10,
    sleep: SLEEP_SECONDS,
  }).map(([name, value]) => `--${name}=${value}`);
  await using tester = new JavaProcess({ classPath: path, main: TESTER, args, folder });

  return await withOutput([tester], async () => {
    // It creates its topics with Kafka's defaults, by which the first round is due after a week.
    const [, names = ""] = await tester.prints(/to topics (\S+)\n/);
    const topics = names.split(",");
    for (const name of topics) await client.changeTopic(name, { settings: SETTINGS });
    await tester.prints(/Sleeping/);
    tester.signal("SIGSTOP");
    let tombstones = 0;
    if (canCompact(codec)) {
      for (const name of topics) await untilCompacted(client, name);
      for (const name of topics) {
        const left = await until(`${name} has no expired tombstone`, () => lastTombstone(name));
        tombstones += left.count;
      }
    } else {
      await cluster.server(await cluster.leader()).says(/compaction\.stopped/);
    }
    tester.signal("SIGCONT");

    const counts = await tester.prints(/(\d+) rows of data produced, (\d+) rows of data consumed/);
    const [, keys] = await tester.prints(/Validated (\d+) values, 0 mismatches/);
    await tester.prints(/Data verification is completed/);
    const produced = Number(counts[1]);
    const consumed = Number(counts[2]);
    assert.equal(produced, TOPICS * records);
    assert.equal(consumed, canCompact(codec) ? Number(keys) + tombstones : produced);
    assert.ok(Number(keys) > 0 && Number(keys) < produced);
    return { produced, removed: produced - consumed };
  });

  /** Undefined while a record follows a tombstone. The last record stays in any case. */
  async function lastTombstone(name: string): Promise<{ count: number } | undefined> {
    let count = 0;
    for await (const { value } of client.topic(name).records()) {
      if (count > 0) return;
      if (value === null) count += 1;
    }
    return { count };
  }
}
