/**
 * More connections than the process may have open files: the log and the existing clients continue.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { connect as connectTcp } from "node:net";
import type { Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { connect } from "../../../src/clients/node/index.ts";
import type { Client } from "../../../src/clients/node/index.ts";
import { makeFolder } from "../../support/program.ts";
import { AgentProcess } from "../support/agent.ts";

const DESCRIPTORS_MAX = 600;
const CONNECTIONS = 700;
/** The start of a gRPC connection without calls. */
const HTTP2_PREFACE = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
const HTTP_REQUEST = "GET /healthz HTTP/1.1\r\nhost: 127.0.0.1\r\n\r\n";

function serve(t: TestContext): AgentProcess {
  return new AgentProcess({
    dataDir: join(makeFolder(t), "data"),
    flags: ["--segment-bytes", "64KiB"],
    under: ["sh", "-c", `ulimit -n ${DESCRIPTORS_MAX} && exec "$0" "$@"`],
  });
}

/** Opens connections that send one greeting and stay open until the server closes them. */
async function occupy(t: TestContext, address: string, greeting: string): Promise<Socket[]> {
  const port = Number(address.split(":").at(-1));
  const sockets = Array.from({ length: CONNECTIONS }, () => {
    const socket = connectTcp(port, "127.0.0.1", () => void socket.write(greeting));
    socket.on("error", () => undefined).resume();
    return socket;
  });
  t.after(() => sockets.forEach((socket) => socket.destroy()));
  await Promise.all(sockets.map((socket) => once(socket, "connect")));
  return sockets;
}

/** Appends enough records for several segments. */
async function append(client: Client, count: number): Promise<void> {
  for (let n = 0; n < count; n++) await client.produce({ value: Buffer.alloc(8_192, n) });
}

async function countRecords(client: Client): Promise<number> {
  let count = 0;
  for await (const record of client.records({ from: 0, follow: false })) {
    count += record.value ? 1 : 0;
  }
  return count;
}

for (const [who, greeting] of [
  ["without any data", ""],
  ["with an answered request", HTTP_REQUEST],
] as const) {
  test(`connections ${who} are closed for new ones`, async (t) => {
    await using server = serve(t);
    const address = await server.ready;
    await using early = connect(address);
    await append(early, 20);
    await occupy(t, address, greeting);
    await append(early, 20);
    assert.equal(await countRecords(early), 40);
    await using late = connect(address);
    await append(late, 20);
    assert.equal(await countRecords(late), 60);
    server.signal("SIGTERM");
    assert.equal(await server.ended, 0, server.stderr);
  });
}

test("clients beyond the limit of open files are rejected, and others continue", async (t) => {
  await using server = serve(t);
  const address = await server.ready;
  await using early = connect(address);
  await append(early, 20);
  const sockets = await occupy(t, address, HTTP2_PREFACE);
  await server.says(/connections\.full/);
  await append(early, 20);
  assert.equal(await countRecords(early), 40);
  // Connections without calls are closed after a while, one for each new client.
  {
    const retry = { attemptsMax: 300, delayMsMin: 100, delayMsMax: 100 };
    await using patient = connect(address, { retry, timeoutMs: 60_000 });
    assert.equal(await countRecords(patient), 40);
  }
  for (const socket of sockets) socket.destroy();
  await using late = connect(address);
  assert.equal(await countRecords(late), 40);
  server.signal("SIGTERM");
  assert.equal(await server.ended, 0, server.stderr);
});
