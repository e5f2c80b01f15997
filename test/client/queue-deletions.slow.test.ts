import { test } from "node:test";
import { connect } from "../../src/clients/node/index.ts";
import { startServer } from "../support/server.ts";
import { deleteBusyQueues } from "./queue-deletions.ts";

// The server runs in this process, so an unhandled rejection fails the test.
test("deleting and recreating busy queues disturbs no other queue", async (t) => {
  const { rpcAddress } = await startServer(t);
  await using client = connect(rpcAddress, { timeoutMs: 60_000 });
  await deleteBusyQueues(client, 80);
});
