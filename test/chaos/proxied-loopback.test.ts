/** The proxies that are used where network namespaces are not available. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect, createServer } from "node:net";
import type { Socket } from "node:net";
import { test } from "node:test";
import { encodeHello } from "../../src/cluster/transport/peers/hello.ts";
import { ProxiedLoopback } from "./proxied-loopback.ts";

/** The first bytes of a connection between replicas, from the server's own encoder. */
function hello(name: string): Buffer {
  const from = { replicaId: 1, featureLevelMax: 1, damaged: false, committedIndex: 0, name };
  const frame = encodeHello({
    protocolMin: 1,
    protocolMax: 1,
    channel: "control",
    from: { ...from, clusterName: "", clusterId: "" },
    to: { replicaId: 2, name: "" },
    log: "",
  });
  return Buffer.concat(frame.parts);
}

async function answer(socket: Socket): Promise<string> {
  const [bytes] = (await once(socket, "data")) as [Buffer];
  return bytes.toString();
}

test("one pair of servers is cut in one direction, or only for large writes; other servers and clients are not, and held bytes arrive afterwards", async () => {
  const wires = await ProxiedLoopback.open(2);
  const echo = createServer((socket) => socket.on("error", () => undefined).pipe(socket));
  echo.listen(wires.hosts[1]?.rpcPort, "127.0.0.1");
  await once(echo, "listening");
  const dial = (): Socket => connect(Number(wires.hosts[1]?.rpcAddress.split(":")[1]), "127.0.0.1");
  const peer = dial();
  const client = dial();
  try {
    peer.write(hello("server-0"));
    assert.match(await answer(peer), /server-0/);
    wires.cut(0, 1);
    let heard = "";
    peer.on("data", (bytes: Buffer) => (heard += bytes.toString()));
    peer.write("from the peer");
    for (const text of ["one", "two"]) {
      client.write(text);
      assert.equal(await answer(client), text);
    }
    assert.equal(heard, "", "the peer is cut off");
    const healed = answer(peer);
    wires.heal();
    assert.equal(await healed, "from the peer");

    wires.dropLarge(0, 1);
    peer.write("small");
    assert.equal(await answer(peer), "small");
    heard = "";
    peer.write("x".repeat(2_000));
    for (const text of ["three", "four"]) {
      client.write(text);
      assert.equal(await answer(client), text);
    }
    assert.equal(heard, "", "the large write is held");
  } finally {
    peer.destroy();
    client.destroy();
    await wires.close();
    echo.close();
  }
});
