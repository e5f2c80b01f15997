/** Leaders of 0.7.0 apply the size limit to each record of a gzip batch, but that release reads larger ones. */
import assert from "node:assert/strict";
import { ClusterClient, connect } from "../../../../src/clients/node/index.ts";
import { packed } from "../../../support/compressed.ts";
import { runCli, startServer, succeeds } from "../../../support/server.ts";
import { valuesIn } from "../../../support/stored-state.ts";
import { until } from "../../kafka/tools/until.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import { clientOf, retryOnRelease } from "../upgrade.ts";
import type { Part, Scene } from "./feature.ts";

const DOCUMENT = "document".repeat(400_000);
const batchOf = (value: string): Uint8Array => packed([{ value: Buffer.from(value) }], "gzip");
/** A failed comparison of the values themselves would print them. */
const shortened = (value: string | null): string | null => (value === DOCUMENT ? "large" : value);

export async function largeGzipRecords(scene: Scene): Promise<Part> {
  const { cluster, client, released } = scene;
  await until("the topic is created", () => client.createTopic("large", { ifMissing: true }));
  return {
    afterRollback: () => assertCopies(scene),
    lastUpgrade: {
      /** Servers and clients of the release deliver a record that only an upgraded leader accepts. */
      async afterUpgrade(at, rest) {
        if (rest.length !== cluster.count - 1) return;
        const old = rest.at(-1) ?? assert.fail();
        await using own = cluster.only(old);
        const append = () => own.topic("large").produceBatches([batchOf(DOCUMENT)], 0);
        await lead(cluster, old);
        await assert.rejects(retryOnRelease(cluster, append), { code: "RECORD_TOO_LARGE" });
        await lead(cluster, at);
        await retryOnRelease(cluster, append);

        await lead(cluster, old);
        await using reader = await clientOf(released, `ipv4:${cluster.addresses[old]}`);
        await reader
          .topic("large")
          .consumer("work", { follow: false, onError: () => undefined })
          .run((record) => record.reject("not yet"));
        for (const name of ["large", "large.work.dead"]) {
          assert.deepEqual((await valuesIn(reader, name)).map(shortened), ["large"]);
        }
      },
    },
  };
}

async function lead(cluster: ClusterProcesses, at: number): Promise<void> {
  await using operator = new ClusterClient(cluster.addresses.join(","));
  await until(`server-${at} leads`, async () => {
    if ((await cluster.leader()) === at) return true;
    await operator.ask("TransferLeadership", { to: `server-${at}` });
    return undefined;
  });
}

/** `mirror` and `log import` copy such a record from a server of this version to the release. */
async function assertCopies({ t, cluster }: Scene): Promise<void> {
  const from = (await startServer(t)).rpcAddress;
  await using source = connect(from);
  const batches = ["before", DOCUMENT, DOCUMENT, "after"].map(batchOf);
  await source.topic("mirrored", { create: true }).produceBatches(batches, 0);

  const to = cluster.addresses[await cluster.leader()] ?? assert.fail();
  await succeeds(["mirror", "mirrored", "--until-end", "--from", from, "--to", to]);
  const input = await succeeds(["log", "export", "--topic", "mirrored", "--address", from]);
  const imported = await runCli(["log", "import", "--topic", "imported", "-a", to], { input });
  assert.equal(imported.code, 0, imported.stderr);
  await using reader = connect(`ipv4:${to}`);
  for (const name of ["mirrored", "imported"]) {
    const values = (await valuesIn(reader, name)).map(shortened);
    assert.deepEqual(values, ["before", "large", "large", "after"]);
  }
}
