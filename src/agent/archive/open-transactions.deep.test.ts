import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { backUp } from "../../../test/archive/archives.ts";
import { Server } from "../../../test/archive/log-program.ts";
import { GAP, TransactionRig } from "../../../test/log/transaction-rig.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { verifyArchive } from "#storage/archive";
import { MemoryStore } from "../../storage/archive/testing/memory-store.ts";
import { Log } from "#storage/log";
import { restoreDataDirectory } from "./restore.ts";

test("a backup has open transactions, and a restore aborts them", async (t) => {
  const server = await Server.open({ segmentBytesMax: 1_000 });
  const rig = new TransactionRig(server.log);
  rig.create("a");
  rig.create("other");
  for (const writer of ["open", "committed", "aborted"]) {
    rig.init(writer);
    rig.produce(writer, "a/0", 1, 1);
    rig.produce(undefined, "other/0", 1, 1_000);
    await rig.commit();
  }
  rig.end("committed", "commit");
  rig.end("aborted", "abort");
  await rig.commit();
  const store = new MemoryStore();
  await backUp(store, server);
  await verifyArchive({ store });
  const dataDir = join(makeFolder(t), "data");
  await restoreDataDirectory({ store, dataDir });

  await using log = await Log.open({ directory: join(dataDir, "logs", "default") });
  rig.log = log;
  assert.deepEqual(await rig.read("a/0", "committed"), [GAP, "2", GAP, "commit", "abort", "abort"]);
  const { open, producer } = rig.row("open");
  assert.deepEqual([open, producer.epoch], [undefined, 1], "its producer is fenced");
  assert.ok(log.lastTerm > server.log.lastTerm, "the former cluster has no such entry");
});
