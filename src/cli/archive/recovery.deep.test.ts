/** Follows the messages after the loss of a majority, if the survivor was behind the only copy of its older records. */
import assert from "node:assert/strict";
import { cpSync } from "node:fs";
import { test } from "node:test";
import {
  append,
  ArchivedServers,
  untilArchived,
  valuesOf,
} from "../../../test/support/archived-server.ts";
import { until } from "../../../test/support/cluster.ts";
import { runCli, succeeds } from "../../../test/support/server.ts";
import type { Agent } from "#agent";

const SEGMENT_BYTES = 64 * 1024;
const TIERED = { segmentBytes: SEGMENT_BYTES, localBytes: 8 * SEGMENT_BYTES };
const VALUES = Array.from({ length: 60 }, (_, at) => `${at}`.padEnd(SEGMENT_BYTES / 3, "."));

const seedOf = ({ gossipAddress }: Agent) => ({ startJoinAddrs: [gossipAddress] });

function untilVoters({ replica }: Agent, count: number): Promise<void> {
  return until(() => replica.status.configuration.voters.length === count, "a voter is missing");
}

function untilCold({ replica }: Agent): Promise<void> {
  return until(() => replica.log.tiering.status.coldBytes > 0, "nothing is evicted");
}

test("a recovered server that was behind its archive", async (t) => {
  const servers = new ArchivedServers(t);
  const a = await servers.start("a", { ...TIERED, nodeName: "a" });
  const b = await servers.start("b", { ...TIERED, nodeName: "b", ...seedOf(a) });
  const c = await servers.start("c", { ...TIERED, nodeName: "c", ...seedOf(a) });
  await untilVoters(a, 3);
  await append(a, ...VALUES);
  await until(
    () => c.replica.consensus.commitIndex === a.replica.consensus.commitIndex,
    "c is behind",
  );
  await untilCold(c);
  await c.close();
  await append(a, "missed");
  await untilArchived(a);
  await Promise.all([a.close(), b.close()]);

  const dataDir = servers.path("c");
  const warned = await runCli(["cluster", "recover", dataDir]);
  assert.match(warned.stderr, /do not recover: run proglog restore LOCATION/);
  const { stdout, stderr } = await runCli(["cluster", "recover", dataDir, "--yes"]);
  assert.match(stdout, /^the default topic has /m);
  assert.doesNotMatch(stdout, /DATA_LOSS/);
  const takeOver = /proglog (archive take-over .*)/.exec(stderr)?.[1] ?? assert.fail(stderr);
  const refusal = (await runCli(takeOver.replace("LOCATION", servers.archive).split(" "))).stderr;

  const recovered = await servers.start("c", TIERED);
  await append(recovered, "after the recovery");
  await until(() => recovered.archiveStatus()?.state === "stopped", "it continues the archive");
  const status = (await runCli(["cluster", "status", "--address", recovered.rpcAddress])).stderr;
  await recovered.close();
  const [restore = "", ...others] = [refusal, status].map((text) => {
    assert.match(text, /--local-bytes 0 until .*\(no cold bytes remain\).* a different --archive/);
    return /"proglog (restore [^"]+)"/.exec(text)?.[1] ?? assert.fail(text);
  });
  assert.deepEqual(others, [restore]);

  await t.test("continues with its own log in another location", async () => {
    cpSync(dataDir, servers.path("own"), { recursive: true });
    const moved = { ...TIERED, archive: servers.path("own-archive") };
    {
      await using early = await servers.start("own", moved);
      await until(() => early.archiveStatus()?.state === "stopped", "it begins a new archive");
      assert.match(
        early.archiveStatus()?.problem ?? "",
        /the previous archive and --local-bytes 0/,
      );
    }
    {
      await using fetching = await servers.start("own", { ...TIERED, localBytes: 0 });
      await until(() => fetching.replica.log.tiering.status.coldBytes === 0, "segments stay cold");
    }
    await using agent = await servers.start("own", moved);
    await untilCold(agent);
    assert.deepEqual(await valuesOf(agent), [...VALUES, "after the recovery"]);
  });

  await t.test("is replaced by a restore, and its later records can be copied", async () => {
    await succeeds(restore.replace("NEW-DIRECTORY", servers.path("new")).split(" "));
    const agent = await servers.start("new", { ...TIERED, nodeName: "c" });
    const later = await succeeds(["log", "export", dataDir, "--from", `${VALUES.length}`]);
    const imported = await runCli(["log", "import", "--address", agent.rpcAddress], {
      input: later,
    });
    assert.equal(imported.code, 0, imported.stderr);
    const joined = await servers.start("d", { ...TIERED, nodeName: "d", ...seedOf(agent) });
    await untilVoters(agent, 2);
    await untilArchived(agent);
    assert.deepEqual(await valuesOf(joined), [...VALUES, "missed", "after the recovery"]);
  });
});
