import assert from "node:assert/strict";
import { once } from "node:events";
import { createConnection } from "node:net";
import { test } from "node:test";
import { startServer } from "../support/server.ts";

const API_VERSIONS_V0 = Buffer.from("0000000a0012000000000001ffff", "hex");
const METADATA_V1 = Buffer.from("0000000e0003000100000001ffff00000000", "hex");

test("a draining server resets new connections, which franz-go retries, and ends the others", async (t) => {
  const agent = await startServer(t, { kafkaPort: "auto" });
  const { hostname, port } = new URL(`tcp://${agent.kafkaAddress}`);
  const open = () => createConnection(Number(port), hostname).resume();
  const silent = open();
  const negotiated = open();
  const used = open();
  negotiated.write(API_VERSIONS_V0);
  used.write(METADATA_V1);
  await Promise.all([once(negotiated, "data"), once(used, "data")]);
  await Promise.all([
    assert.rejects(once(silent, "end"), { code: "ECONNRESET" }),
    assert.rejects(once(negotiated, "end"), { code: "ECONNRESET" }),
    once(used, "end"),
    agent.close(),
  ]);
});
