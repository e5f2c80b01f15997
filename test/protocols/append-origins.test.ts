/** The leader's fair queue takes turns by client id and connection, so each protocol must name both. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { TestContext } from "node:test";
import { connect } from "../../src/clients/node/index.ts";
import { HttpServer } from "../support/http-call.ts";
import { LogServer } from "../support/log-server.ts";
import { ServedLog } from "../support/served-log.ts";

async function watchedLog(t: TestContext): Promise<[ServedLog, () => string[]]> {
  const log = await ServedLog.start();
  const { mock } = t.mock.method(log, "append");
  const origins = (): string[] =>
    mock.calls.map(({ arguments: [, options] }) => {
      const { clientId, connection } = options?.origin ?? assert.fail();
      return `${clientId} ${connection}`;
    });
  return [log, origins];
}

test("a gRPC append has its client id and connection", async (t) => {
  const [log, origins] = await watchedLog(t);
  await using server = await LogServer.start(log);
  await using client = connect(`127.0.0.1:${server.port}`, { clientId: "caf\u00e9" });
  await client.produce({ value: "a" }, { expectedOffset: 0 });
  assert.match(origins().join(), /^caf\u00e9 127\.0\.0\.1:\d+$/);
});

test("an anonymous HTTP append has its client id and connection", async (t) => {
  const [log, origins] = await watchedLog(t);
  await using server = await HttpServer.start({}, log);
  const headers = { "proglog-client-id": "caf%C3%A9" };
  await server.call("POST", "/v1/records", { headers, body: '{"value":"YQ=="}' });
  assert.match(origins().join(), /^caf\u00e9 127\.0\.0\.1:\d+$/);
});
