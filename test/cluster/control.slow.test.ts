/** The operator's commands, through the command line and any server. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, test } from "node:test";

import type { Agent } from "../../src/agent/index.ts";
import { ClusterClient, connect, ProglogError } from "../../src/clients/node/index.ts";
import type { ClusterStatus } from "../../src/clients/node/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { bytes } from "../support/log-server.ts";
import { runCli } from "../support/server.ts";

type Json = Record<string, unknown>;

async function cluster(
  agent: Agent,
  ...args: string[]
): Promise<{ code: number; json: Json; stderr: string }> {
  const { code, stdout, stderr } = await runCli([
    "cluster",
    ...args,
    "--address",
    agent.rpcAddress,
    "--json",
  ]);
  return { code, stderr, json: stdout === "" ? {} : (JSON.parse(stdout) as Json) };
}

const statusOf = async (agent: Agent): Promise<ClusterStatus> => {
  await using client = new ClusterClient(agent.rpcAddress);
  return await client.ask("GetStatus", {});
};

describe("a cluster and its operator", () => {
  test("status, retention, deletion and leadership work through a follower", async (t) => {
    const servers = await startCluster(t, 3);
    const leader = await servers.untilLed();
    const follower = servers.agents.find((agent) => agent !== leader) ?? assert.fail();
    await follower.replica.readBarrier();
    for (let at = 0; at < 10; at++) await leader.commitLog.append({ value: bytes(`${at}`) }, {});

    const status = await statusOf(follower);
    const { name: leads } = leader.membership;
    assert.deepEqual([status.leader, status.answeredBy, status.next], [leads, leads, 10]);
    assert.deepEqual(status.members.map(({ name, role }) => `${name} ${role}`).toSorted(), [
      "a voter",
      "b voter",
      "c voter",
    ]);
    assert.ok(
      status.members.every(
        ({ rpcAddress, silentMs }) => rpcAddress !== "" && silentMs !== undefined,
      ),
    );
    const shown = await runCli(["cluster", "status", "--address", follower.rpcAddress]);
    assert.match(shown.stdout, /leads in term \d+\ndefault has offsets 0 to 9,/);
    assert.match(shown.stdout, /\nname +replica id +rpc address +role +leads/);

    const set = await cluster(follower, "set", "--retention-bytes", "1GiB", "--retention", "7d");
    assert.deepEqual(set.json, { retention_bytes: 2 ** 30, retention_ms: 7 * 86_400_000 });
    const partly = await cluster(follower, "set", "--retention", "unlimited");
    assert.deepEqual(partly.json, { retention_bytes: 2 ** 30, retention_ms: 0 });
    await until(
      () =>
        servers.agents.every(({ replica }) => replica.retention.rule.retentionBytes === 2 ** 30),
      "a server has another retention",
    );
    assert.equal((await cluster(follower, "set", "--retention", "soon")).code, 2);

    assert.equal((await cluster(follower, "delete-before", "soon")).code, 2);
    const deleted = await cluster(follower, "delete-before", "4");
    assert.equal(deleted.code, 0);
    await until(
      () => servers.agents.every(({ commitLog }) => commitLog.lowestOffset === 4),
      "a server still has the records",
    );
    const beyond = await cluster(follower, "delete-before", "99");
    assert.deepEqual([beyond.code, /OFFSET_OUT_OF_RANGE/.test(beyond.stderr)], [1, true]);

    const { name } = follower.membership;
    const transferred = await cluster(leader, "transfer-leader", "--to", name);
    assert.deepEqual([transferred.json, transferred.stderr], [{ leader: name }, ""]);
    await until(() => follower.replica.isLeading, "it does not lead");
    const unknown = await cluster(leader, "transfer-leader", "--to", "z");
    assert.match(unknown.stderr, /no voter or learner named z/);
  });

  test("a removed server shuts down, a removed leader first transfers its leadership, and the last voter cannot be removed", async (t) => {
    const failures: string[] = [];
    const servers = await startCluster(t, 3, {
      optionsFor: () => ({ onFailure: ({ code }) => void failures.push(code) }),
    });
    const leader = await servers.untilLed();
    const at = servers.agents.findIndex((agent) => agent !== leader);
    const gone = servers.agents[at] ?? assert.fail();
    const { name } = gone.membership;
    const removed = await cluster(leader, "remove", name);
    assert.deepEqual([removed.code, removed.json], [0, { removed: name }]);
    await until(() => failures.includes("REMOVED"), "it was not notified of its removal");
    await gone.close();
    assert.deepEqual(
      (await statusOf(leader)).members.map((member) => member.name).includes(name),
      false,
    );
    assert.match((await cluster(leader, "remove", name)).stderr, /no voter or learner named/);
    assert.match(
      (await cluster(leader, "add", "nowhere")).stderr,
      /no running server named nowhere was discovered through gossip/,
    );

    // A leader transfers its leadership before it leaves.
    const other =
      servers.agents.find((agent) => agent !== leader && agent !== gone) ?? assert.fail();
    const led = await cluster(other, "remove", leader.membership.name);
    assert.equal(led.code, 0, led.stderr);
    await until(() => other.replica.isLeading, "the remaining server does not lead");
    const last = await cluster(other, "remove", other.membership.name);
    assert.match(last.stderr, /cannot remove the only voter/);
  });

  test("a read to the end of the log without a majority fails with the reason, and with a way to read existing records", async (t) => {
    const servers = await startCluster(t, 2);
    const leader = await servers.untilLed();
    await leader.commitLog.append({ value: bytes("kept") }, {});
    const left = servers.agents.find((agent) => agent !== leader) ?? assert.fail();
    await left.replica.readBarrier();
    await leader.close();
    await until(() => left.replica.status.leader === 0, "there is a leader without a majority");
    const args = ["consume", "--address", left.rpcAddress];
    const { code, stderr } = await runCli([...args, "--timeout", "1"]);
    assert.equal(code, 1);
    assert.match(
      stderr,
      /^proglog: no leader is known, .*: use --stale to read the server's local copy/,
    );
    assert.equal((await runCli([...args, "--stale"])).stdout, "kept\n");
  });

  test("a removal loses no append, neither on the leader nor on a follower", async (t) => {
    const removed: string[] = [];
    const servers = await startCluster(t, 4, {
      optionsFor: () => ({ onFailure: ({ code }) => void removed.push(code) }),
    });
    const addresses = servers.agents.map(({ rpcAddress }) => rpcAddress);
    const unknown: string[] = [];
    let isOver = false;
    const appending = addresses.concat(addresses.join()).map(async (address) => {
      await using client = connect(address);
      // The signal ends the loop if the test fails.
      while (!isOver && !t.signal.aborted) {
        await client.produce({ value: bytes("x") }).catch((caught: unknown) => {
          const { notAppended, message } = ProglogError.from(caught);
          if (!notAppended) unknown.push(message);
        });
      }
    });
    for (const leads of [true, false]) {
      const leader = await servers.untilLed();
      const ready = () => servers.agents.filter(({ readiness }) => readiness.ready);
      await until(() => ready().length === 4 - removed.length, "not all members are ready");
      const present = ready();
      const gone = present.find((agent) => (agent === leader) === leads) ?? assert.fail();
      const before = removed.length;
      const other = present.find((agent) => agent !== gone) ?? assert.fail();
      const outcome = await cluster(other, "remove", gone.membership.name);
      assert.equal(outcome.code, 0, outcome.stderr);
      await until(() => removed.length > before, "it was not notified of its removal");
    }
    isOver = true;
    await Promise.all(appending);
    assert.deepEqual([removed, unknown], [["REMOVED", "REMOVED"], []]);
  });

  test("a server that is asked to remove itself answers before it shuts down", async (t) => {
    const events: string[] = [];
    const servers = await startCluster(t, 3, {
      optionsFor: () => ({ onFailure: ({ code }) => void events.push(code) }),
    });
    const leader = await servers.untilLed();
    const follower = servers.agents.find((agent) => agent !== leader) ?? assert.fail();
    for (const gone of [follower, leader]) {
      await using client = new ClusterClient(gone.rpcAddress);
      await client.ask("RemoveMember", { name: gone.membership.name, force: false });
      events.push("answered");
      await until(() => events.length === 2, "it was not notified of its removal");
      assert.deepEqual(events.splice(0), ["answered", "REMOVED"]);
      await gone.close();
    }
  });

  test("recover turns the last server of a lost cluster into a new cluster, which rejects the old members", async (t) => {
    const servers = await startCluster(t, 3);
    const leader = await servers.untilLed();
    for (let at = 0; at < 5; at++) await leader.commitLog.append({ value: bytes(`${at}`) }, {});
    await servers.untilEven();
    const { clusterId } = leader.commitLog.servers();
    const directories = servers.agents.map(({ dataDir }) => dataDir);
    const [first = "", second = ""] = directories;
    const running = await runCli(["cluster", "recover", first, "--yes"]);
    assert.equal(running.code, 69, running.stderr);
    assert.match(running.stderr, /in use by [^]*stop it first/);
    const address = await runCli(["cluster", "recover", leader.rpcAddress, "--yes"]);
    assert.match(
      address.stderr,
      /is an address: run recover on the stopped server's machine, .* data directory/,
    );
    assert.equal(leader.replica.status.configuration.voters.length, 3);
    await Promise.all(servers.agents.splice(0).map((agent) => agent.close()));

    const asked = await runCli(["cluster", "recover", first]);
    assert.deepEqual([asked.code, asked.stdout], [78, ""]);
    assert.match(asked.stderr, /will be lost\. This cannot be undone\.[^]*add --yes/);
    const done = await runCli(["cluster", "recover", first, "--yes", "--json"]);
    const { before, next, damaged_records: damaged } = JSON.parse(done.stdout) as Json;
    assert.deepEqual([done.code, before, next, damaged], [0, ["a", "b", "c"], 5, 0]);

    const survivor = await servers.start(0, { startJoinAddrs: [] });
    assert.equal(survivor.replica.isLeading, true);
    assert.notEqual(survivor.commitLog.servers().clusterId, clusterId);
    const { baseOffset } = await survivor.commitLog.append({ value: bytes("after") }, {});
    assert.equal(baseOffset, 5);
    assert.deepEqual(
      (await statusOf(survivor)).members.map(({ name }) => name),
      ["a"],
    );

    // A server of the old cluster returns with its data. It is rejected, and changes nothing.
    const old = await servers.start(1, { dataDir: second });
    await until(() => survivor.membership.members().length === 2, "gossip does not list it");
    assert.equal(old.replica.isLeading, false);
    const added = await cluster(survivor, "add", "b");
    assert.equal(survivor.replica.isLeading, true);
    assert.equal(survivor.replica.status.configuration.voters.length, 1, added.stderr);
    await survivor.commitLog.append({ value: bytes("still") }, {});
    await old.close();
    servers.agents.splice(1);
    // An empty server replaces it.
    rmSync(second, { recursive: true });
    const empty = mkdtempSync(join(tmpdir(), "proglog-empty-"));
    t.after(() => rmSync(empty, { recursive: true }));
    await servers.start(1, { dataDir: join(empty, "data") });
  });
});
