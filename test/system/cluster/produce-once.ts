import assert from "node:assert/strict";
import { connect } from "../../../src/clients/node/index.ts";
import type { Figures } from "../../prove/proof.ts";
import { ClusterProcesses } from "../support/cluster.ts";

const CLIENTS_AT_ONCE = 50;

/** Throws if clients that append one record each make a long-lived producer or client fail. */
export async function produceOnce(folder: string, clients: number): Promise<Figures> {
  await using cluster = await ClusterProcesses.start({ folder, count: 1 });
  const address = cluster.addresses.join(",");
  await using client = connect(address);
  await client.createTopic("orders");
  const orders = client.topic("orders");
  await using quiet = orders.producer();
  await using busy = orders.producer();
  const record = { value: "order" };
  const appendQuietly = async (): Promise<void> => {
    await quiet.send(record);
    await quiet.flush();
    await orders.produce(record);
  };
  const appendOnce = async (): Promise<void> => {
    await using script = connect(address);
    await script.topic("orders", { partition: 0 }).produce(record);
    await busy.send(record);
  };
  await appendQuietly();
  for (let left = clients; left > 0; left -= CLIENTS_AT_ONCE) {
    await Promise.all(Array.from({ length: Math.min(left, CLIENTS_AT_ONCE) }, appendOnce));
  }
  await busy.flush();
  await appendQuietly();
  assert.equal((await orders.offsets()).next, 2 * clients + 4);
  return { clients };
}
