/** The way on after the archive has lost cold records, with real servers. */
import assert from "node:assert/strict";
import { cpSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { test, type TestContext } from "node:test";
import type { Agent } from "../../src/agent/index.ts";
import { hasCode } from "../../src/base/index.ts";
import { connect } from "../../src/clients/node/index.ts";
import { readHead } from "../../src/storage/archive/catalog/head.ts";
import { keyNumber, PACK_PREFIX } from "../../src/storage/archive/packs/row.ts";
import { bodyOf } from "../../src/storage/archive/stores/body.ts";
import { append, ArchivedServers, untilArchived } from "../support/archived-server.ts";
import { startCluster, type TestCluster } from "../support/cluster.ts";
import { makeFolder } from "../support/program.ts";
import { runCli, succeeds } from "../support/server.ts";
import { until } from "../support/until.ts";

const TIERED = { segmentBytes: 16_384, localBytes: 131_072, fsync: "relaxed" } as const;
const RECORDS = 70;
const RECORD_BYTES = 4_000;

interface Shown {
  readonly ranges: readonly { topic: string; from: number; to: number }[];
  readonly records: number;
}

async function fill(agent: Agent, topic: string): Promise<void> {
  await using client = connect(agent.rpcAddress);
  await client.createTopic(topic);
  for (let n = 0; n < RECORDS; n++) {
    await client.topic(topic).produce({ value: `${n}`.padEnd(RECORD_BYTES) });
  }
}

function untilEvicted({ replica }: Agent, bytes = 100_000): Promise<void> {
  return until(
    () => replica.log.tiering.status.coldBytes > bytes,
    () => JSON.stringify(replica.log.tiering.status),
  );
}

async function schemaAt({ rpcAddress }: Agent, body?: object): Promise<string> {
  const path = `/subjects/orders-value/versions${body ? "" : "/1"}`;
  const init = body && { method: "POST", body: JSON.stringify(body) };
  const answer = await fetch(`http://${rpcAddress}${path}`, {
    ...init,
    headers: { "content-type": "application/json" },
  });
  assert.equal(answer.status, 200);
  return answer.text();
}

/** Reads each offset of `old` from this server alone. */
async function lostAt({ rpcAddress }: Agent): Promise<number[]> {
  // Without `dns:`, the client sends its reads to the followers.
  await using client = connect(`dns:${rpcAddress}`);
  const reads = Array.from({ length: RECORDS }, async (_, offset) => {
    try {
      assert.equal((await client.topic("old").read(offset)).text().trim(), `${offset}`);
      return [];
    } catch (error) {
      if (!hasCode(error, "DATA_LOSS")) throw error;
      return [offset];
    }
  });
  return (await Promise.all(reads)).flat();
}

function giveUp({ rpcAddress }: Agent, ...flags: string[]): ReturnType<typeof runCli> {
  return runCli(["archive", "give-up", "--address", rpcAddress, ...flags]);
}

async function shownBy(agent: Agent): Promise<Shown & { readonly offsets: number[] }> {
  const { code, stdout, stderr } = await giveUp(agent, "--json");
  assert.equal(code, 0, stderr);
  const shown = JSON.parse(stdout) as Shown;
  assert.deepEqual(
    shown.ranges.map(({ topic }) => topic),
    ["old"],
  );
  const { from, to } = shown.ranges[0] ?? assert.fail();
  return { ...shown, offsets: Array.from({ length: to - from }, (_, at) => from + at) };
}

/** All three servers have evicted the first records of `old`, and a schema. */
async function coldCluster(t: TestContext): Promise<{ cluster: TestCluster; archive: string }> {
  const archive = join(makeFolder(t), "archive");
  const settings = { ...TIERED, archive, archiveInterval: 10 };
  const cluster = await startCluster(t, 3, { settings });
  const leader = await cluster.untilLed();
  await schemaAt(leader, { schema: '"string"' });
  await fill(leader, "old");
  for (const agent of cluster.agents) await untilEvicted(agent, 160_000);
  return { cluster, archive };
}

async function restart(cluster: TestCluster, meanwhile: () => void): Promise<Agent> {
  await Promise.all(cluster.agents.map((agent) => agent.close()));
  meanwhile();
  // The first server finds the others only through gossip, which they begin.
  for (const at of cluster.agents.keys()) await cluster.start(at, { bootstrap: false });
  return cluster.untilLed();
}

test("a cluster gives up one lost pack, and is healthy again", async (t) => {
  const { cluster, archive } = await coldCluster(t);
  const packs = join(archive, "packs");
  const leader = await restart(cluster, () =>
    // How many of the first packs have no records depends on timing.
    rmSync(join(packs, readdirSync(packs).sort()[7] ?? "")),
  );
  await until(() => leader.archiveStatus()?.problem?.includes("archive give-up") === true);
  const follower = cluster.agents.find((agent) => agent !== leader) ?? assert.fail();
  // Before any read, which would reveal the loss too. The advice must work as soon as it is given.
  const { offsets, records } = await shownBy(follower);
  const lost = await lostAt(leader);
  assert.deepEqual(offsets, lost);
  assert.ok(records > 1 && records < 10 && lost[0] !== 0);

  const refused = await giveUp(follower, "--confirm", `${records - 1}`);
  assert.match(refused.stderr, /you confirmed the loss of only \d+. No changes were made/);
  assert.match((await giveUp(follower, "--confirm", `${records}`)).stdout, /given up: \d+ records/);
  await until(
    () => leader.archiveStatus()?.problem === null,
    () => JSON.stringify(leader.archiveStatus()),
  );
  await succeeds(["archive", "verify", archive]);
  for (const agent of cluster.agents) assert.deepEqual(await lostAt(agent), lost);

  const joined = await cluster.start(3);
  await cluster.untilVoters(4);
  assert.deepEqual(await lostAt(joined), lost);
  await until(() =>
    cluster.agents.every(({ replica }) => replica.log.tiering.status.lostSegments === 0),
  );

  const servers = new ArchivedServers(t);
  const backup = servers.path("backup");
  await succeeds(["backup", backup, "--address", follower.rpcAddress]);
  for (const [name, from] of Object.entries({ backup, archive })) {
    const dataDir = servers.path(`from-${name}`);
    const { code, stdout, stderr } = await runCli(["restore", from, "--data-dir", dataDir]);
    assert.equal(code, 0, stderr);
    assert.equal((stdout + stderr).match(/as permanently lost/g)?.length, 1);
    await using restored = await servers.start(`from-${name}`, { archive: "" });
    assert.deepEqual(await lostAt(restored), lost);
    assert.match(await schemaAt(restored), /string/);
  }
});

test("a cluster gives up its emptied archive, and a server that was away follows", async (t) => {
  const { cluster, archive } = await coldCluster(t);
  const own = join(cluster.folder, "c");
  const former = join(cluster.folder, "former-c");
  let leader = await restart(cluster, () => {
    rmSync(archive, { recursive: true });
    cpSync(own, former, { recursive: true });
  });
  if (leader === cluster.agents[2]) {
    await succeeds(["cluster", "transfer-leader", "--address", leader.rpcAddress]);
    leader = await cluster.untilLed();
  }
  const { offsets, records } = await shownBy(leader);
  assert.match((await giveUp(leader)).stderr, /NOT lost[^]*--archive-is-gone/);
  const flags = ["--confirm", `${records}`];
  assert.match((await giveUp(leader, ...flags)).stderr, /No changes were made.*--archive-is-gone/);
  assert.equal((await giveUp(leader, ...flags, "--archive-is-gone")).code, 0);
  await untilArchived(leader);
  await fill(leader, "new");
  await untilEvicted(leader);

  // To the others, its former directory is a server that has missed all this.
  await Promise.all(cluster.agents.map((agent) => agent.close()));
  rmSync(own, { recursive: true });
  cpSync(former, own, { recursive: true });
  // It has also forgotten its votes and acknowledgements, so it could help to elect a leader that lacks committed entries.
  for (const at of [0, 1]) await cluster.start(at, { bootstrap: false });
  leader = await cluster.untilLed();
  await cluster.start(2, { bootstrap: false });
  for (const agent of cluster.agents) {
    await until(() => agent.replica.consensus.commitIndex >= leader.replica.consensus.commitIndex);
    assert.deepEqual(await lostAt(agent), offsets);
    assert.match(await schemaAt(agent), /string/);
  }
  // It evicts all but its newest segments again. The number of lost records depends on timing.
  const liveBytes = (2 * RECORDS - offsets.length) * RECORD_BYTES;
  await untilEvicted(cluster.agents[2] ?? assert.fail(), liveBytes - 3 * TIERED.segmentBytes);
});

test("a server gives up an archive that was deleted while it uploaded", async (t) => {
  const servers = new ArchivedServers(t);
  const agent = await servers.start("data", TIERED);
  await fill(agent, "old");
  await untilArchived(agent);
  // An eviction that ends after the deletion would add to the records that the command has shown.
  await until(() => {
    const { localBytes, indexBytes, limitBytes } = agent.replica.log.tiering.status;
    return localBytes + indexBytes <= limitBytes;
  });
  const { head } = (await readHead(servers.store)) ?? assert.fail();
  renameSync(servers.archive, servers.path("deleted"));
  // An upload that is under way at that moment. Whether real appends cause one depends on timing.
  const late = [head.packsEnd, head.epoch, 1_000].map(keyNumber).join("-");
  await servers.store.put(PACK_PREFIX + late, bodyOf(new Uint8Array(1_000)));
  await append(agent, "late");
  assert.match((await runCli(["archive", "verify", servers.archive])).stderr, /oldest.*give-up/);

  const { offsets, records } = await shownBy(agent);
  const given = await giveUp(agent, "--confirm", `${records}`, "--archive-is-gone");
  assert.equal(given.code, 0, given.stderr);
  await untilArchived(agent);
  await succeeds(["archive", "verify", servers.archive]);
  // The server still has these recent records in its memory.
  await agent.close();
  assert.deepEqual(await lostAt(await servers.start("data", TIERED)), offsets);
});

test("a server whose live records are all on its disk begins a new archive without a command", async (t) => {
  const servers = new ArchivedServers(t);
  const first = await servers.start("data", TIERED);
  await schemaAt(first, { schema: '"string"' });
  await fill(first, "old");
  await untilEvicted(first);
  await first.close();
  const agent = await servers.start("data", { ...TIERED, archive: servers.path("new") });
  await succeeds(["topic", "delete", "old", "--force", "--address", agent.rpcAddress]);
  await untilArchived(agent);
  await succeeds(["backup", servers.path("backup"), "--address", agent.rpcAddress]);
  await succeeds(["restore", servers.path("backup"), "--data-dir", servers.path("restored")]);
  assert.match(await schemaAt(await servers.start("restored", { archive: "" })), /string/);
});
