/** Certificates and replica ids that could be mistaken for those of another client or server. */
import assert from "node:assert/strict";
import { readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import type { TestContext } from "node:test";

import type { Agent, AgentConfig } from "../../src/agent/index.ts";
import { createAuthority, issueCertificate } from "../../src/server/auth/index.ts";
import type { KeyPairPem } from "../../src/server/auth/index.ts";
import { makeAuthority, withChain } from "../../src/server/auth/testing/authorities.ts";
import { connect } from "../../src/clients/node/index.ts";
import { startCluster, until } from "../support/cluster.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import type { ClusterCredentials } from "../support/cluster-credentials.ts";
import { CLUSTER } from "../support/credentials.ts";
import { hearing } from "../support/heard.ts";
import type { Heard } from "../support/heard.ts";

const value = Buffer.from("a record");

/** Appends one record over a new connection, without a retry. */
async function produce(agent: Agent, pair: KeyPairPem, { cert: ca }: KeyPairPem): Promise<void> {
  const retry = { attemptsMax: 1, delayMsMin: 1, delayMsMax: 1 };
  await using client = connect(agent.rpcAddress, { tls: { ca, ...pair }, retry });
  await client.produce({ value });
}

async function credentialsOf(t: TestContext, count: number): Promise<ClusterCredentials> {
  const secure = await clusterCredentials(count);
  t.after(() => secure.remove());
  return secure;
}

describe("identities", { concurrency: true }, () => {
  test("an intermediate authority signs clients only below the authority for clients", async (t) => {
    const secure = await credentialsOf(t, 1);
    const { authority } = secure.made;
    const peers = await createAuthority("servers");
    const peer = await issueCertificate({
      authority: peers,
      kind: "peer",
      name: "a",
      clusterName: CLUSTER,
    });
    const settingsFor = () => ({ ...secure.settingsFor(0), ...secure.write("own", peer, peers) });
    const cluster = await startCluster(t, 1, { settingsFor });
    const agent = await cluster.untilLed();
    const rootBelow = async (signedBy: KeyPairPem): Promise<KeyPairPem> => {
      const between = await makeAuthority({ name: "between", signedBy });
      const leaf = await issueCertificate({ authority: between, kind: "client", name: "root" });
      return withChain(leaf, between);
    };
    await produce(agent, await rootBelow(authority), authority);
    await assert.rejects(produce(agent, await rootBelow(peers), authority), {
      code: "UNAUTHENTICATED",
    });
    assert.equal(agent.commitLog.highWatermark, 1);
  });

  for (const order of [
    ["server", "peer"],
    ["peer", "server"],
  ] as const) {
    test(`an authority renewed with its key, ${order[0]}_tls first: clients and servers continue`, async (t) => {
      const secure = await credentialsOf(t, 3);
      const { authority, root } = secure.made;
      const heard: Heard[] = [hearing(), hearing(), hearing()];
      const files: Partial<AgentConfig>[] = [];
      for (const [at, name] of ["a", "b", "c"].entries()) {
        const peer = await issueCertificate({
          authority,
          kind: "peer",
          name,
          clusterName: CLUSTER,
        });
        files.push({ ...secure.settingsFor(at), ...secure.write(name, peer, authority) });
      }
      const cluster = await startCluster(t, 3, {
        settingsFor: (at) => files[at] ?? {},
        optionsFor: (at) => ({ observer: heard[at]?.observer }),
      });
      const renewed = await makeAuthority({ name: "the authority", keyOf: authority });
      for (const role of order) {
        for (const { [`${role}TlsCaFile` as const]: path = "" } of files) {
          writeFileSync(`${path}.new`, renewed.cert);
          renameSync(`${path}.new`, path);
        }
        await Promise.all(heard.map(({ told }) => told(`${role}_tls.reloaded`)));
        for (const agent of cluster.agents) await produce(agent, root, authority);
        if (role === order[1]) break;
        // While the files differ, servers must still accept new connections from each other.
        const leader = await cluster.untilLed();
        const at = cluster.agents.findIndex((agent) => agent !== leader);
        await cluster.agents[at]?.close();
        await cluster.start(at);
        await cluster.untilEven();
      }
      await cluster.untilEven();
      assert.equal(cluster.agents[0]?.commitLog.highWatermark, 6);
    });
  }

  test("authorities that are in both files sign clients, even if only one file was reloaded", async (t) => {
    const secure = await credentialsOf(t, 1);
    const { authority, otherAuthority, otherCa } = secure.made;
    const { serverTlsCaFile = "", serverTlsCertFile = "", ...rest } = secure.settingsFor(0);
    const heard = hearing();
    const cluster = await startCluster(t, 1, {
      settings: { ...rest, serverTlsCertFile, serverTlsCaFile, peerTlsCaFile: serverTlsCaFile },
      optionsFor: () => ({ observer: heard.observer }),
    });
    const agent = await cluster.untilLed();
    writeFileSync(serverTlsCertFile, "no certificate");
    writeFileSync(serverTlsCaFile, `${authority.cert}${otherAuthority.cert}`);
    await Promise.all([heard.told("server_tls.refused"), heard.told("peer_tls.reloaded")]);
    await produce(agent, otherCa, authority);
  });

  test("a server with its own certificate and the replica id of another one is rejected", async (t) => {
    const secure = await credentialsOf(t, 3);
    const heard = [hearing(), hearing(), hearing()];
    const cluster = await startCluster(t, 3, {
      settingsFor: secure.settingsFor,
      optionsFor: (at) => ({ observer: heard[at]?.observer }),
    });
    const leader = await cluster.untilLed();
    const at = cluster.agents.findIndex((agent) => agent !== leader);
    const third = cluster.agents.findIndex((agent, other) => agent !== leader && other !== at);
    const { name, term } = { name: "abc".charAt(at), term: leader.replica.status.term };
    const bystander = cluster.agents[third] ?? assert.fail();
    await leader.commitLog.append({ value }, {});
    await cluster.untilEven();

    await cluster.agents[at]?.close();
    const meta = join(cluster.folder, name, "meta.json");
    const own = readFileSync(meta, "utf8");
    const ownId = String(cluster.agents[at]?.replica.replicaId);
    const forged = own.replace(ownId, String(leader.replica.replicaId));
    assert.notEqual(forged, own);
    writeFileSync(meta, forged);
    const impostor = await cluster.start(at);
    const isRejected = ({ peer, reason }: Readonly<Record<string, unknown>>): boolean =>
      peer === name && /^identity: replica id \d+ belongs to the server /.test(String(reason));
    await heard[third]?.told("peer.refused", isRejected);
    await leader.commitLog.append({ value }, {});
    await until(() => bystander.commitLog.highWatermark === 2, "the others have stopped");
    assert.equal(impostor.commitLog.highWatermark, 1);
    for (const { replica } of [leader, bystander]) {
      const { term: termNow, leader: leaderNow } = replica.status;
      assert.deepEqual([termNow, leaderNow], [term, leader.replica.replicaId]);
    }

    await impostor.close();
    writeFileSync(meta, own);
    await cluster.start(at);
    await cluster.untilEven();
  });
});
