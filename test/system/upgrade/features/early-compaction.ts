/** A topic with `cleanup.policy=compact` of a version that kept all its records. */
import assert from "node:assert/strict";
import { fork } from "node:child_process";
import { once } from "node:events";
import { join } from "node:path";
import { connect } from "../../../../src/clients/node/index.ts";
import type { Client } from "../../../../src/clients/node/index.ts";
import { cleanEnvironment } from "../../../support/program.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import { censusOf, compactNow, FREQUENT_ROUNDS, untilCompacted } from "../../support/compaction.ts";
import { keyAt, RECORDS_PER_STEP, TOPIC } from "./prices.ts";
import type { Version } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const SETTINGS = { "cleanup.policy": "compact", ...FREQUENT_ROUNDS };
/** A new term begins a new batch of the copy, so only a follower's stream continues within one. */
const KILLS = ["follower", "leader", "leader"] as const;
const PATIENCE_MS = 60_000;

export async function earlyCompaction({ cluster, client, released }: Scene): Promise<Part> {
  await client.createTopic(TOPIC, { settings: SETTINGS });
  await write(client, TOPIC, 0);
  return {
    lastUpgrade: {
      async finish() {
        await enableCompaction(cluster);
        await readDuringRounds(cluster, released);
      },
    },
  };
}

/** After the upgrade, a new topic with the same settings is compacted, and the old one only on request. */
async function enableCompaction(cluster: ClusterProcesses): Promise<void> {
  // A leader that was refused a round during the upgrade would wait a minute before its next attempt.
  const leader = await cluster.leader();
  await cluster.end(leader, "SIGTERM");
  await cluster.run(leader);
  await using client = connect(cluster.addresses.join(","));
  await client.createTopic("new-prices", { settings: SETTINGS });
  for (const step of [0, 1]) {
    // Two rounds, because the old topic could have its turn after the first.
    await write(client, "new-prices", step);
    await untilCompacted(client, "new-prices");
  }
  assert.equal((await censusOf(client, TOPIC)).records, RECORDS_PER_STEP);
  assert.equal((await client.describeTopic(TOPIC)).compaction, "disabled");
  await compactNow(client, TOPIC, { "compaction.enabled": "true" });
  await cluster.server(await cluster.leader()).says(/"topic":"prices".*"removed_count":[1-9]/);
}

/** The client of a version reads from every server, while rounds run and leaders are killed. */
async function readDuringRounds(cluster: ClusterProcesses, version: Version): Promise<void> {
  await using client = connect(cluster.addresses.join(","));
  const program = join(import.meta.dirname, "prices-reader.ts");
  const child = fork(program, [version.client, ...cluster.addresses], { env: cleanEnvironment() });
  const failed = once(child, "exit").then(([code]) =>
    assert.fail(`the reader ended with ${String(code)}`),
  );
  // Prevents an unhandled rejection when the reader is killed at the end.
  failed.catch(() => undefined);
  let steps = 1;
  const step = (): Promise<void> => write(client, TOPIC, steps++);
  /** Resolves when all its streams have the last record, and its table is right. */
  const untilRead = async (): Promise<void> => {
    child.send(steps * RECORDS_PER_STEP);
    const signal = AbortSignal.timeout(PATIENCE_MS);
    await Promise.race([once(child, "message", { signal }), failed]);
  };
  try {
    for (const [number, role] of KILLS.entries()) {
      await step();
      await untilRead();
      // A stream that reconnects asks for its last batch again, which this round replaces.
      await untilCompacted(client, TOPIC);
      // The last kill meets a round that is due or running.
      if (number === KILLS.length - 1) await step();
      const at = ((await cluster.leader()) + (role === "leader" ? 0 : 1)) % cluster.count;
      await cluster.end(at, "SIGKILL");
      await step();
      await untilCompacted(client, TOPIC);
      await cluster.run(at);
    }
    await untilRead();
  } finally {
    child.kill("SIGKILL");
  }
}

/** The value of each record is its offset. */
async function write(client: Client, name: string, step: number): Promise<void> {
  await using producer = client.topic(name).producer({ batchBytesMax: 1_000 });
  for (let n = step * RECORDS_PER_STEP; n < (step + 1) * RECORDS_PER_STEP; n++) {
    await producer.send({ key: keyAt(n), value: `${n}` });
  }
}
