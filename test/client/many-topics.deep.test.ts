import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectTcp, createServer } from "node:net";
import type { AddressInfo, Socket } from "node:net";
import { test } from "node:test";
import { connect } from "../../src/clients/node/index.ts";
import type { Sent } from "../../src/clients/node/index.ts";
import { startServer } from "../support/server.ts";
import { freePort } from "../system/support/ports.ts";

test("records for many topics are in the log once and in order, although connections break", async (t) => {
  const rpcPort = await freePort();
  const sockets: Socket[] = [];
  const proxy = createServer((near) => {
    const far = connectTcp({ host: "127.0.0.1", port: rpcPort });
    for (const socket of [near, far]) sockets.push(socket.on("error", () => undefined));
    near.pipe(far).pipe(near);
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const cut = (): number => sockets.splice(0).map((socket) => socket.destroy()).length;
  t.after(() => {
    proxy.close();
    cut();
  });

  // The client goes to the address that the server advertises.
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  await startServer(t, { rpcPort, advertiseRpcAddr: address });

  const retry = { attemptsMax: 50, delayMsMin: 1, delayMsMax: 10 };
  await using client = connect(address, { retry });
  await using producer = client.producer({ bufferBytesMax: 10_000, batchBytesMax: 2_000 });
  const topics = 20;
  const count = 4_000;
  const sent: Sent[] = [];
  let cuts = 0;
  for (let i = 0; i < count; i++) {
    const to = { topic: `t${i % topics}`, partition: 0, create: true };
    sent.push(await producer.send({ value: String(i) }, to));
    if (i % 900 === 899 && cut() > 0) cuts += 1;
  }
  await producer.flush();
  assert.ok(cuts > 2, `connections were cut ${cuts} times`);
  for (const [i, { ack }] of sent.entries()) {
    assert.equal((await ack).offset, Math.floor(i / topics));
  }
  for (let n = 0; n < topics; n++) {
    assert.equal((await client.topic(`t${n}`, { partition: 0 }).offsets()).next, count / topics);
  }
});
