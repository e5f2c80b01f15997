import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectSocket } from "node:net";
import { test } from "node:test";
import { Kafka, logLevel } from "kafkajs";
import { needsIpv6 } from "../../../test/support/capabilities.ts";
import { occupy } from "../../../test/system/support/loopback.ts";
import { freePort } from "../../../test/system/support/ports.ts";
import { connect } from "#clients/node";
import { startTestServer } from "./index.ts";

test("each port for clients answers at both addresses of localhost", needsIpv6, async () => {
  const tools = await freePort();
  const serfRpcAddr = `127.0.0.1:${tools}`;
  const settings = { healthPort: "auto", externalPort: "auto", serfRpcAddr } as const;
  await using server = await startTestServer({
    topics: ["a"],
    settings: { ...settings, advertiseExternalAddr: "localhost:1" },
  });
  const { rpcAddress, httpAddress, externalAddress, healthAddress } = server.agent;
  for (const host of ["127.0.0.1", "[::1]"]) {
    const at = (address = ""): string => address.replace("127.0.0.1", host);
    await using client = connect(at(rpcAddress));
    const { offset } = await client.produce({ value: host });
    assert.equal((await client.read(offset)).text(), host);
    for (const address of [rpcAddress, httpAddress, externalAddress]) {
      const url = `http://${at(address)}`;
      const post = { method: "POST", body: '{"value":"a"}' };
      const status = async (origin: string): Promise<number> => {
        const headers = { origin, "content-type": "application/json" };
        return (await fetch(`${url}/v1/records`, { ...post, headers })).status;
      };
      assert.deepEqual([await status(url), await status("http://other.example")], [200, 403]);
    }
    assert.equal((await fetch(`http://${at(healthAddress)}/healthz`)).status, 200);

    const socket = connectSocket(tools, host.replace(/[[\]]/g, ""));
    await once(socket, "connect");
    socket.destroy();
  }
  // KafkaJS cannot parse an IPv6 address.
  const socketFactory = ({ port, onConnect }: { port: number; onConnect: () => void }) =>
    connectSocket(port, "::1", onConnect);
  const kafka = new Kafka({ brokers: [server.kafka], logLevel: logLevel.NOTHING, socketFactory });
  const admin = kafka.admin();
  await admin.connect();
  assert.ok((await admin.listTopics()).includes("a"));
  await admin.disconnect();
});

test("a test server warns if another program has its port on ::1", needsIpv6, async (t) => {
  const kafkaPort = await occupy(t, "::1");
  const { mock } = t.mock.method(process, "emitWarning", () => undefined);
  await using server = await startTestServer({ kafkaPort });
  assert.equal(server.kafka, `127.0.0.1:${kafkaPort}`);
  assert.equal(mock.callCount(), 1);
  assert.match(String(mock.calls[0]?.arguments[0]), /^another program is using \[::1\]:/);
});
