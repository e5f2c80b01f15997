/** Clients outside the network get the servers' external addresses from every API. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../src/clients/node/index.ts";
import { clusterCredentials } from "../support/cluster-credentials.ts";
import { startCluster, TestCluster } from "../support/cluster.ts";

const outside = (at: number): string => `${TestCluster.nameOf(at)}.example.org:443`;

/** The addresses of the servers in the response to a client at this address. */
async function listedAt(address: string, options: Parameters<typeof connect>[1] = {}) {
  await using client = connect(`dns:${address}`, options);
  const { servers } = await client.servers();
  return servers.map(({ rpcAddress }) => rpcAddress).sort();
}

test("clients of the external port get external addresses, and other clients do not", async (t) => {
  const cluster = await startCluster(t, 2, {
    settingsFor: (at) => ({ externalPort: "auto", advertiseExternalAddr: outside(at) }),
  });
  const [a, b] = cluster.agents;
  assert.ok(a?.externalAddress !== undefined && b !== undefined);
  assert.deepEqual(await listedAt(a.externalAddress), [outside(0), outside(1)]);
  assert.deepEqual(await listedAt(a.rpcAddress), [a.rpcAddress, b.rpcAddress].sort());
  const response = await fetch(`http://${a.externalAddress}/v1/servers`);
  const { servers } = (await response.json()) as { readonly servers: { http_addr: string }[] };
  assert.deepEqual(servers.map((server) => server.http_addr).sort(), [outside(0), outside(1)]);
  // A client that cannot resolve these names stays connected to the address that it was given.
  await using client = connect(a.externalAddress);
  const { offset } = await client.produce({ value: Buffer.from("from outside") });
  assert.equal((await client.read(offset)).value?.toString(), "from outside");
});

test("the same over TLS, with client certificates required", async (t) => {
  const { settingsFor, root, remove } = await clusterCredentials(1);
  t.after(remove);
  const outer = { externalPort: "auto", advertiseExternalAddr: outside(0) } as const;
  const cluster = await startCluster(t, 1, {
    settingsFor: (at) => ({ ...settingsFor(at), ...outer }),
  });
  const address = cluster.agents[0]?.externalAddress ?? "";
  assert.deepEqual(await listedAt(address, { tls: root }), [outside(0)]);
  await assert.rejects(listedAt(address, { tls: { ca: root.ca }, timeoutMs: 2_000 }));
});
