import assert from "node:assert/strict";
import { readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import {
  append,
  ArchivedServers,
  untilArchived,
  valuesOf,
} from "../../../test/support/archived-server.ts";
import { until } from "../../../test/support/cluster.ts";
import { hearing } from "../../../test/support/heard.ts";
import { DEFAULT_TARGET } from "#base";
import { ClusterClient } from "#clients/node";
import { restoreDataDirectory } from "./restore.ts";

const SMALL = { segmentBytes: 8_192 };
const VALUES = Array.from({ length: 40 }, (_, n) => `record ${n}`.padEnd(1_000, "."));

test("deleted records stay until they are archived, also across a restart", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("a", SMALL);
  await untilArchived(first);
  renameSync(servers.archive, servers.path("away"));
  writeFileSync(servers.archive, "");
  await append(first, ...VALUES);
  const index = first.replica.consensus.commitIndex;
  await first.replica.retention.removeBefore(DEFAULT_TARGET, VALUES.length);
  await first.close();

  const heard = hearing();
  const second = await servers.start("a", SMALL, heard);
  await heard.told("archive.failed");
  const { sizeBytes } = second.replica.log.entries;
  rmSync(servers.archive);
  renameSync(servers.path("away"), servers.archive);
  await untilArchived(second);
  const target = { kind: "index", index } as const;
  await restoreDataDirectory({ store: servers.store, dataDir: servers.path("b"), target });
  assert.deepEqual(await valuesOf(await servers.start("b", { archive: "" })), VALUES);
  await until(() => second.replica.log.entries.sizeBytes < sizeBytes, "the hold has not ended");
});

test("a single server repairs its log from the archive", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("a", SMALL);
  await append(first, ...VALUES);
  await first.close();
  const folder = join(servers.path("a"), "logs", "default");
  for (const name of readdirSync(folder).filter((each) => each.endsWith(".log"))) {
    const bytes = readFileSync(join(folder, name));
    const at = bytes.indexOf("record 12");
    if (at >= 0) writeFileSync(join(folder, name), bytes.fill(0, at, at + 6));
  }

  const heard = hearing();
  const second = await servers.start("a", SMALL, heard);
  const reading = valuesOf(second);
  await Promise.all([heard.told("replica.segment-mended"), reading.catch(() => undefined)]);
  assert.deepEqual(await valuesOf(second), VALUES);
});

test("archive-restore leaves the archive of several voters to them, and each leader continues it", async (t) => {
  const servers = new ArchivedServers(t);
  const a = await servers.start("a", { nodeName: "a" });
  const b = await servers.start("b", { nodeName: "b", startJoinAddrs: [a.gossipAddress] });
  await until(() => a.replica.status.configuration.voters.length === 2, "b does not vote");
  await untilArchived(a);
  await assert.rejects(servers.start("c", { archiveRestore: true }), /a cluster with 2 voters/);
  assert.equal(b.archiveStatus()?.state, "standby");

  await append(b, "one");
  await using operator = new ClusterClient(a.rpcAddress);
  await operator.ask("TransferLeadership", { to: "b" });
  await until(() => b.replica.isLeading, "b does not lead");
  await append(b, "two");
  await untilArchived(b);
  assert.equal(a.archiveStatus()?.state, "standby");
  await restoreDataDirectory({ store: servers.store, dataDir: servers.path("c"), takeOver: true });
  const c = await servers.start("c");
  assert.deepEqual(await valuesOf(c), ["one", "two"]);
  await untilArchived(c);
});
