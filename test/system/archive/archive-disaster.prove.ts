/** What an operator needs the continuous archive for: a deleted topic, an erasure, and the loss of all disks. */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "../../../src/clients/node/index.ts";
import { total } from "../../prove/proof.ts";
import type { Figures, Proof } from "../../prove/proof.ts";
import { until } from "../kafka/tools/until.ts";
import { ClusterProcesses } from "../support/cluster.ts";
import { assertSame, contentsOf } from "./contents.ts";
import { Lab, untilArchived } from "./lab.ts";
import { assertGroupsResume, Shop, SHOP_FLAGS } from "./shop.ts";

const MARKER = "a-secret-that-is-erased";
const LEDGER_RECORDS = 3_000;
/** The writer removes erased content every ten minutes. */
const ERASURE_MS_MAX = 12 * 60_000;

function startCluster(lab: Lab): Promise<ClusterProcesses> {
  const flags = [...SHOP_FLAGS, "--archive", lab.location("shop")];
  return ClusterProcesses.start({ folder: lab.folder, flags, env: lab.env, hasKafka: true });
}

async function undoDeletion(lab: Lab, cluster: ClusterProcesses, shop: Shop): Promise<number> {
  const address = cluster.addresses.join(",");
  await using client = connect(address);
  await client.createTopic("ledger", { partitions: 3 });
  await using producer = client.topic("ledger", { partition: "all" }).producer();
  for (let n = 0; n < LEDGER_RECORDS; n++) await producer.send({ key: `${n}`, value: `line ${n}` });
  await producer.flush();
  const ledger = async (): Promise<unknown> => {
    const found: string[] = [];
    const all = client.topic("ledger", { partition: "all" });
    for await (const record of all.records({ consistency: "linearizable" })) {
      found.push(`${record.partition} ${record.offset} ${record.timestampMs} ${record.text()}`);
    }
    return found.toSorted();
  };
  const wanted = await ledger();
  const before = new Date().toISOString();
  await shop.progress(5);
  await client.deleteTopic("ledger");
  await shop.progress(40);
  await untilArchived(address);

  await using beside = await lab.restored(lab.location("shop"), "--to", before);
  await lab.run("mirror", "ledger", "--from", await beside.ready, "--to", address, "--until-end");
  assert.deepEqual(await ledger(), wanted);
  return LEDGER_RECORDS;
}

async function loseAllDisks(): Promise<Figures> {
  await using lab = await Lab.open();
  await using cluster = await startCluster(lab);
  const shop = await Shop.open(cluster.addresses.join(","), cluster.kafkaAddresses);
  await shop.progress(60);
  const mirrored = await undoDeletion(lab, cluster, shop);

  const { ends } = shop;
  await untilArchived(cluster.addresses.join(","));
  await shop.progress(20);
  // The store gets nothing more, so the clients stop after the archive's end.
  lab.proxy.intercept = () => () => Promise.resolve();
  await shop.stop();
  await shop[Symbol.asyncDispose]();
  await Promise.all([0, 1, 2].map((at) => cluster.end(at, "SIGKILL")));
  lab.proxy.intercept = undefined;
  for (const at of [0, 1, 2]) cluster.wipe(at);
  await cluster.move();

  const begunMs = performance.now();
  await lab.run("restore", lab.location("shop"), "--data-dir", cluster.dataDir(1), "--take-over");
  for (const at of [1, 0, 2]) await cluster.run(at);
  await cluster.untilVoters(3);
  const backMs = Math.round(performance.now() - begunMs);
  const address = cluster.addresses.join(",");
  const [first, ...others] = await Promise.all(cluster.addresses.map(contentsOf));
  const contents = first ?? assert.fail();
  let records = shop.assertPart(contents, ends);
  for (const other of others) records += assertSame(other, contents);
  await assertGroupsResume(address, cluster.kafkaAddresses, contents);

  // A server that joined continues the archive.
  await lab.run("cluster", "transfer-leader", "--to", "server-2", "--address", address);
  await untilArchived(address);
  await lab.run("archive", "verify", lab.location("shop"));
  const present = await contentsOf(cluster.addresses[0] ?? "");
  records += assertSame(await lab.restoredContents(lab.location("shop")), present);
  return { mirrored, records, backMs };
}

async function erase(): Promise<Figures> {
  await using lab = await Lab.open();
  await using cluster = await startCluster(lab);
  const address = cluster.addresses.join(",");
  const location = lab.location("shop");
  await using client = connect(address);
  await client.createTopic("people");
  const people = client.topic("people");
  await using shop = await Shop.open(address, cluster.kafkaAddresses);
  await people.produce({ value: `${MARKER} in a pack` });
  await shop.progress(40);
  await shop.stop();
  await people.produce({ value: `${MARKER} in the tail` });
  await people.produce({ value: "kept" });
  const index = await untilArchived(address);
  await until("the text is in a pack", async () =>
    (await lab.objectsWith(location, MARKER)).find((key) => key.startsWith("packs/")),
  );

  const begunMs = performance.now();
  await lab.run("cluster", "erase", "0", "2", "--topic", "people", "--address", address);
  await untilArchived(address);
  const earlier = await lab.restoredContents(location, "--to-index", String(index));
  const isErased = earlier.partitions["people/0"]?.records.map((each) => each.endsWith("erased"));
  assert.deepEqual(isErased, [true, true, false]);
  while ((await lab.objectsWith(location, MARKER)).length > 0) {
    assert.ok(performance.now() - begunMs < ERASURE_MS_MAX, "the text is still in the archive");
    await sleep(5_000);
  }
  const erasedSeconds = Math.round((performance.now() - begunMs) / 1_000);
  await lab.run("archive", "verify", location);
  const present = await contentsOf(cluster.addresses[0] ?? "");
  return { erasedSeconds, records: assertSame(await lab.restoredContents(location), present) };
}

export const proof: Proof = {
  name: "archive-disaster",
  title: "a deleted topic and three lost disks come back from the archive; erased text leaves it",
  parts: 2,
  run: (part) => (part === 0 ? loseAllDisks() : erase()),
  summary: (parts) =>
    `${total(parts, "mirrored")} records of a deleted topic mirrored back; three voters ` +
    `${total(parts, "backMs")} ms after the loss of all disks; erased text in no object after ` +
    `${total(parts, "erasedSeconds")} s; ${total(parts, "records")} restored records compared`,
};
