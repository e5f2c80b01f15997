/** Every way to append a job keeps its priority, with clients, followers and leaders of either version. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as browser from "../../../src/clients/browser/index.ts";
import { type Client, ClusterClient, connect } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { clientOf, installRelease, PRESENT, type Version } from "./upgrade.ts";

const JOB = { value: "job" };
const HIGH = { priority: "high" } as const;

type AnyClient = Client | ReturnType<typeof browser.connect>;

/** Each way appends one urgent job. `source` is a topic with one record. */
const WAYS: Record<string, (client: AnyClient, name: string) => Promise<unknown>> = {
  produce: (client, name) => client.topic(name).produce(JOB, HIGH),
  whole: (client, name) => client.topic(name, { partition: "all" }).produce(JOB, HIGH),
  id: (client, name) => client.topic(name).produce(JOB, { ...HIGH, jobId: "id" }),
  queue: async (client, name) => (await client.queue(name)).add("job", HIGH),
  producer: async (client, name) => {
    await using producer = (client as Client).topic(name).producer();
    await producer.send(JOB, HIGH);
  },
  output: (client, name) =>
    client
      .topic("source")
      .consumer(name, { follow: false })
      .run((record) => record.produce(name, JOB, HIGH)),
};

/** While a server runs the release, only a leader of that release serves the other ways. */
const PLAIN_WAYS = ["produce", "whole", "producer"];

async function upgrade(cluster: ClusterProcesses, upgraded: number) {
  assert.equal(await cluster.end(upgraded, "SIGTERM"), 0);
  cluster.install(upgraded, PRESENT.main);
  await cluster.run(upgraded);
  await cluster.untilEven();
}

async function followerOf(cluster: ClusterProcesses): Promise<number> {
  return ((await cluster.leader()) + 1) % cluster.count;
}

/** `describeTopic()` may ask a follower that does not have another client's append yet. */
function endsOf(client: Client, name: string): Promise<number[]> {
  const endOf = async (partition: number): Promise<number> =>
    (await client.topic(name, { partition }).offsets({ consistency: "linearizable" })).next;
  return Promise.all([0, 1, 2].map(endOf));
}

async function appendEverywhere(
  cluster: ClusterProcesses,
  release: Version,
  prefix: string,
  ways = Object.keys(WAYS),
) {
  await using admin = connect(cluster.addresses.join(","));
  for (const [at, address] of cluster.addresses.entries()) {
    const clients: Record<string, () => AnyClient | Promise<AnyClient>> = {
      node: () => connect(address),
      web: () => browser.connect(`http://${address}`),
      released: () => clientOf(release, address),
    };
    for (const [kind, open] of Object.entries(clients)) {
      for (const [way, append] of Object.entries(WAYS)) {
        if (!ways.includes(way) || (kind === "web" && way === "producer")) continue;
        // The release's HTTP API rejects the setting that marks a queue's group.
        if (kind === "web" && way === "queue" && prefix !== "new") continue;
        const name = `${prefix}-${at}-${kind}-${way}`;
        await admin.createTopic(name, { priorities: true });
        await cluster.untilEven();
        const client = await open();
        await using _closing = Symbol.asyncDispose in client ? client : undefined;
        await append(client, name);
        assert.deepEqual(await endsOf(admin, name), [0, 1, 0], name);
      }
    }
  }
}

test("priorities work through every server of a mixed cluster, under a leader of either version", async (t) => {
  // The released client warns that a queue's topic has another retention.
  t.mock.method(process, "emitWarning", () => undefined);
  const folder = makeFolder(t);
  const release = installRelease(folder);
  await using cluster = await ClusterProcesses.start({ folder, main: release.main });
  await using admin = connect(cluster.addresses.join(","));
  await admin.createTopic("source");
  await admin.topic("source").produce(JOB);
  const upgraded = await followerOf(cluster);
  await upgrade(cluster, upgraded);
  const older = await cluster.leader();
  await using operator = new ClusterClient(cluster.addresses.join(","));
  await operator.ask("TransferLeadership", { to: `server-${upgraded}` });
  await appendEverywhere(cluster, release, "mixed", PLAIN_WAYS);
  assert.equal(await cluster.leader(), upgraded);

  await operator.ask("TransferLeadership", { to: `server-${older}` });
  await appendEverywhere(cluster, release, "old");
  assert.equal(await cluster.leader(), older);

  for (const at of cluster.addresses.keys()) if (at !== upgraded) await upgrade(cluster, at);
  await appendEverywhere(cluster, release, "new");
});
