/**
 * Servers that are not members, or were removed. Each gets the reason, and the cluster is not
 * affected.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { describe, test } from "node:test";
import { connect as connectTls } from "node:tls";

import { createAuthority, issueCertificate } from "../../src/server/auth/index.ts";
import type { ProglogError } from "../../src/base/index.ts";
import { PEER_SERVER_NAME, RAFT_ALPN } from "../../src/cluster/transport/index.ts";
import { startCluster, TestCluster, until } from "../support/cluster.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import { hearing } from "../support/heard.ts";

const bytes = (text: string): Buffer => Buffer.from(text);

function votersOf(cluster: TestCluster, at: number): readonly string[] {
  const { voters } = cluster.agents[at]?.replica.status.configuration ?? assert.fail();
  return voters.map(({ name }) => name).toSorted();
}

describe("rejected servers", { concurrency: true }, () => {
  test("a server of another cluster, by the cluster's id", async (t) => {
    const heard = hearing();
    const optionsFor = (at: number) => (at === 0 ? { observer: heard.observer } : {});
    const cluster = new TestCluster(t, { optionsFor });
    const first = await cluster.start(0);
    // It formed its own cluster before it met the first one.
    const other = await cluster.start(1, { bootstrap: true, startJoinAddrs: [] });
    await first.membership.join([other.gossipAddress]);
    await heard.told("peer.connection-ended", ({ reason }) => /clusterId/.test(String(reason)));
    assert.deepEqual(votersOf(cluster, 0), ["a"]);
    assert.deepEqual(votersOf(cluster, 1), ["b"]);
    await other.commitLog.append({ value: bytes("its own") }, {});
  });

  test("a server of another cluster, by the cluster's name", async (t) => {
    const heard = hearing();
    const optionsFor = (at: number) => (at === 0 ? { observer: heard.observer } : {});
    const cluster = new TestCluster(t, { optionsFor });
    await cluster.start(0);
    await cluster.start(1, { clusterName: "other" });
    await heard.told("peer.connection-ended", ({ reason }) => /clusterName/.test(String(reason)));
    assert.deepEqual(votersOf(cluster, 0), ["a"]);
  });

  test("a server with another authority", async (t) => {
    const secure = await clusterCredentials(2);
    t.after(() => secure.remove());
    const authority = await createAuthority("another authority");
    const heard = hearing();
    const cluster = new TestCluster(t, {
      settingsFor: (at) => secure.settingsFor(at),
      optionsFor: (at) => (at === 0 ? { observer: heard.observer } : {}),
    });
    await cluster.start(0);
    const peer = { authority, kind: "peer", name: "b", clusterName: "proglog" } as const;
    await cluster.start(1, secure.write("stranger", await issueCertificate(peer), authority));
    await heard.told("peer.connection-ended", ({ reason }) => /certificate/.test(String(reason)));
    assert.deepEqual(votersOf(cluster, 0), ["a"]);
  });

  test("a server with another server's certificate, which gets the reason itself", async (t) => {
    const secure = await clusterCredentials(2);
    t.after(() => secure.remove());
    const first = hearing();
    const second = hearing();
    const cluster = new TestCluster(t, {
      settingsFor: () => secure.settingsFor(0),
      optionsFor: (at) => ({ observer: (at === 0 ? first : second).observer }),
    });
    await cluster.start(0);
    await cluster.start(1);
    await second.told("peer.names-another", ({ reason }) =>
      /belongs to a, .* is b$/.test(String(reason)),
    );
    await first.told("peer.connection-ended", ({ reason }) => /belongs to a$/.test(String(reason)));
    assert.deepEqual(votersOf(cluster, 0), ["a"]);
  });

  test("a server that has only a client certificate; both sides log how to issue the right one", async (t) => {
    const secure = await clusterCredentials(2);
    t.after(() => secure.remove());
    const first = hearing();
    const second = hearing();
    const without = { peerTlsCertFile: "", peerTlsKeyFile: "" };
    const cluster = new TestCluster(t, {
      settingsFor: (at) => ({ ...secure.settingsFor(at), ...(at === 1 ? without : {}) }),
      optionsFor: (at) => ({ observer: (at === 0 ? first : second).observer }),
    });
    await cluster.start(0);
    await cluster.start(1);
    const remedy =
      /proglog certs issue --kind peer --name b --cluster-name proglog --host <address>$/;
    await second.told("peer.names-another", ({ reason }) => remedy.test(String(reason)));
    await first.told("peer.connection-ended", ({ reason }) => remedy.test(String(reason)));
    assert.deepEqual(votersOf(cluster, 0), ["a"]);
  });

  test("a client's certificate, before any byte of the protocol is read", async (t) => {
    const secure = await clusterCredentials(1);
    t.after(() => secure.remove());
    const heard = hearing();
    const cluster = await startCluster(t, 1, {
      settingsFor: secure.settingsFor,
      optionsFor: () => ({ observer: heard.observer }),
    });
    const port = Number((await cluster.untilLed()).rpcAddress.split(":")[1]);
    const socket = connectTls({
      ...secure.root,
      port,
      servername: PEER_SERVER_NAME,
      checkServerIdentity: () => undefined,
      ALPNProtocols: [RAFT_ALPN],
    });
    await once(socket, "secureConnect");
    assert.equal(socket.alpnProtocol, RAFT_ALPN);
    await once(socket.resume(), "close");
    await heard.told("peer.refused", ({ reason }) =>
      /does not identify a server/.test(String(reason)),
    );
  });
});

describe("a server that was a member before", { concurrency: true }, () => {
  test("is notified of its removal, while it runs and when it returns", async (t) => {
    const failures: ProglogError[] = [];
    const onFailure = (error: ProglogError): void => void failures.push(error);
    const optionsFor = (at: number) => (at === 2 ? { onFailure } : {});
    const cluster = await startCluster(t, 3, { optionsFor });
    const leader = await cluster.untilLed();
    const gone = cluster.agents[2] ?? assert.fail();
    assert.notEqual(leader, gone);
    await leader.replica.members.remove(gone.replica.replicaId);
    await until(() => failures.length > 0, "it was not notified");
    assert.equal(failures[0]?.code, "REMOVED");
    await gone.close();
    failures.length = 0;
    await cluster.start(2);
    await until(() => failures.length > 0, "it was not notified when it returned");
    assert.equal(failures[0].code, "REMOVED");
    assert.deepEqual(votersOf(cluster, 0), ["a", "b"]);
  });

  test("continues with all others at new addresses, and --bootstrap is then ignored", async (t) => {
    const cluster = await startCluster(t, 3);
    const leader = await cluster.untilLed();
    await leader.commitLog.append({ value: bytes("kept") }, {});
    await cluster.untilEven();
    const before = leader.commitLog.servers().clusterId;
    await Promise.all(cluster.agents.map((agent) => agent.close()));
    for (const at of [0, 1, 2]) await cluster.start(at, { bootstrap: at === 0 });
    const led = await cluster.untilLed();
    await led.commitLog.append({ value: bytes("new") }, {});
    await until(
      () => cluster.agents.every(({ commitLog }) => commitLog.highWatermark === 2),
      "not all servers have both records",
    );
    assert.equal(led.commitLog.servers().clusterId, before);
    assert.deepEqual(votersOf(cluster, 0), ["a", "b", "c"]);
  });
});
