import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { silentObserver } from "#base";
import { FakeClock } from "../../cluster/replica/testing/harness.ts";
import { completeConfig } from "../config/config.ts";
import { openDataLog } from "../data-log.ts";
import { Cluster } from "./cluster.ts";
import type { PeerSecurity } from "./peer-dial.ts";

test("a start that fails on an invalid bootstrap.json leaves no timer of the replica", async (t) => {
  const dataDir = await mkdtemp(join(tmpdir(), "proglog-cluster-"));
  t.after(() => rm(dataDir, { recursive: true }));
  await using data = await openDataLog(completeConfig({ dataDir }));
  await data.directory.replaceSmallFile("bootstrap.json", Buffer.from("{"));
  const clock = new FakeClock();
  const starting = Cluster.start(data, {
    expect: 0,
    security: {} as PeerSecurity,
    fsyncRelaxed: false,
    observer: silentObserver,
    onReadiness: () => undefined,
    onFailure: (error) => assert.fail(error),
    onRemoved: (error) => assert.fail(error),
    ports: { clock },
  });
  await assert.rejects(starting, { code: "UNSUPPORTED_FORMAT" });
  assert.equal(clock.timerCount, 0);
});
