/** The commands of backups and restores with servers whose segments are merged. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { readArchive } from "../../src/storage/archive/index.ts";
import { isSparse, keyOf } from "../../src/storage/archive/packs/row.ts";
import { append, ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { succeeds } from "../support/server.ts";
import { until } from "../support/until.ts";

const PLAIN = { segmentBytes: 16_384, fsync: "relaxed" } as const;
const ORDERS = ["order 0", "order 1", "order 2", "order 3"];

async function ordersOf({ rpcAddress }: Agent): Promise<string[]> {
  await using client = connect(rpcAddress);
  const values: string[] = [];
  for await (const record of client.topic("orders").records()) values.push(record.text());
  return values;
}

test("backups, a first upload and all restores have the live records of a merged log", async (t) => {
  const servers = new ArchivedServers(t);
  const settings = { ...PLAIN, nodeName: "first" };
  const first = await servers.start("first", { ...settings, archive: "" });
  const env = { PROGLOG_ADDRESS: first.rpcAddress };
  const backup = servers.path("backup");
  const tar = servers.path("backup.tar");
  await using client = connect(first.rpcAddress);
  for (const name of ["orders", "busy"]) await client.createTopic(name);
  for (const value of ORDERS) {
    await client.topic("orders").produce({ value });
    for (let at = 0; at < 10; at++) {
      await client.topic("busy").produce({ value: ".".repeat(6_000) });
    }
    if (value === ORDERS[0]) await succeeds(["backup", backup], env);
  }
  await client.deleteTopic("busy");
  await append(first, ".".repeat(20_000), ".".repeat(20_000), "last");
  await first.replica.log.retention.reclaim.run();
  assert.equal(first.replica.log.entries.isSparseAt(1), true);
  for (const location of [backup, tar]) await succeeds(["backup", location], env);
  await first.close();

  const archiving = await servers.start("first", { ...settings, localBytes: 131_072 });
  await append(archiving, "later");
  await untilArchived(archiving);
  await until(async () => (await readArchive(servers.store))?.head.isOnlyCopy === true);
  await archiving.close();
  const { packs } = (await readArchive(servers.store)) ?? assert.fail();

  const restore = async (name: string, location: string, ...flags: string[]): Promise<void> => {
    await succeeds(["restore", location, "--data-dir", servers.path(name), ...flags]);
    const archive = flags.length > 0 ? location : "";
    const agent = await servers.start(name, { ...PLAIN, nodeName: name, archive });
    assert.deepEqual(await ordersOf(agent), ORDERS, name);
    await agent.close();
  };
  await succeeds(["archive", "verify", backup]);
  await restore("from-backup", backup);
  await restore("from-tar", tar);
  await restore("cold", servers.archive, "--take-over", "--force");
  // The last sparse pack then has the only state.
  const now = (await readArchive(servers.store))?.packs ?? [];
  assert.ok(packs.some(isSparse), "the first upload has a sparse pack");
  for (const row of now.slice(now.findLastIndex(isSparse) + 1)) {
    rmSync(join(servers.archive, keyOf(row)));
  }
  await restore("behind-losses", servers.archive, "--take-over", "--force", "--allow-lost-packs");
});
