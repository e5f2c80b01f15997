/** Each version reads and erases the cold records of the other, and joins from its archive. */
import assert from "node:assert/strict";
import { ClusterClient } from "../../../../src/clients/node/index.ts";
import { valuesIn } from "../../../support/stored-state.ts";
import { until } from "../../kafka/tools/until.ts";
import { tieringAt } from "../../support/archived.ts";
import type { ClusterProcesses } from "../../support/cluster.ts";
import type { Part, Scene } from "./feature.ts";

/** The least that is allowed with the segments of `startReleased`. */
const LOCAL_BYTES = 512 * 1_024;
export const TIERING_FLAGS: readonly string[] = ["--local-bytes", `${LOCAL_BYTES}`];
const DOCUMENT_BYTES = 32 * 1_024;
const DOCUMENTS_PER_STEP = 8;

export async function tiering(scene: Scene): Promise<Part> {
  const { cluster, client } = scene;
  await client.createTopic("documents");
  await client.createTopic("expiring", { settings: { "retention.ms": "1000" } });
  const documents: (string | null)[] = [];
  return {
    /** Documents lie between records that expire. One of those that are two steps old is erased. */
    async step() {
      const erased = documents.length - 2 * DOCUMENTS_PER_STEP;
      await using producer = client.producer();
      for (let left = DOCUMENTS_PER_STEP; left > 0; left--) {
        const value = `document ${documents.length} `.padEnd(DOCUMENT_BYTES, ".");
        await producer.send({ value: ".".repeat(DOCUMENT_BYTES) }, { topic: "expiring" });
        const { ack } = await producer.send({ value }, { topic: "documents" });
        await ack;
        documents.push(value);
      }
      if (erased < 0) return;
      await using operator = new ClusterClient(cluster.addresses.join(","));
      const range = { log: "documents", partition: 0, from: erased, to: erased + 1 };
      await until(`document ${erased} is erased`, () => operator.ask("EraseRecords", range));
      documents[erased] = null;
    },
    async afterUpgrade(at, rest) {
      if (rest.length === 1) await joinAgain(cluster, at);
      if (rest.length === 0) await compareCold(scene);
    },
    async afterReturn(at, rest) {
      if (rest.length === 1) await joinAgain(cluster, at);
    },
    atEnd: () => compareCold(scene),
    compare: async (own) => assert.deepEqual(await valuesIn(own, "documents"), documents),
  };
}

/** Compares what each server has. Each must have needed the archive for that. */
async function compareCold({ cluster, compare }: Scene): Promise<void> {
  for (const address of cluster.addresses) {
    await until(`${address} has evicted the first documents`, async () => {
      return (await tieringAt(address)).coldBytes > LOCAL_BYTES || undefined;
    });
    await compare(address);
    const { fetches, lostSegments } = await tieringAt(address);
    assert.deepEqual([fetches > 0, lostSegments], [true, 0]);
  }
}

/** The server loses its disk, and joins from the archive that a leader of the other version writes. */
async function joinAgain(cluster: ClusterProcesses, at: number): Promise<void> {
  const address = cluster.addresses[at] ?? "";
  await until("segments are cold", async () => (await tieringAt(address)).coldBytes || undefined);
  assert.equal(await cluster.end(at, "SIGTERM"), 0);
  cluster.wipe(at);
  await cluster.run(at);
  assert.ok((await tieringAt(address)).coldBytes > 0);
  await until("it is ready", async () => (await fetch(`http://${address}/readyz`)).ok || undefined);
  await cluster.untilVoters(cluster.count);
}
