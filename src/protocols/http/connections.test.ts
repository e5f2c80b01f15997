import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { codeOf, HttpServer } from "../../../test/support/http-call.ts";
import { Meter } from "../../server/service/memory/meter.ts";

test("a request without memory is 503, and a pipelined one closes the connection", async () => {
  const meter = new Meter({ callsBytesMax: 1_000_000 });
  await using server = await HttpServer.start({ meter });
  const others = meter.open(() => assert.fail("a connection without growth must not be closed"));
  assert.ok(others.begin(875_000));
  assert.equal((await server.get("/healthz")).status, 200);
  assert.equal((await server.get("/healthz", { x: "x".repeat(10_000) })).status, 503);
  const refused = await server.post("/", '{"record":{"value":"eA=="}}', { x: "x".repeat(10_000) });
  assert.equal(codeOf(refused), "UNAVAILABLE");
  assert.equal(refused.headers["retry-after"], "1");
  assert.equal(refused.headers["proglog-not-appended"], "1");
  assert.equal((await server.post("/", '{"record":{"value":"eA=="}}')).status, 200);
  const socket = await server.connect();
  socket.on("error", () => undefined);
  const get = `GET /v1/records?min_offset=99 HTTP/1.1\r\nHost: localhost\r\n\r\n`;
  const closed = once(socket.resume(), "close");
  socket.write(get.repeat(5));
  await closed;
  others.close();
  assert.equal((await server.get("/healthz", { x: "x".repeat(10_000) })).status, 200);
});
