import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { LogClient } from "../../test/support/log-server.ts";
import { processMeter } from "../service/memory/meter.ts";
import { HealthServer } from "./health-server.ts";
import * as limits from "./limits.ts";

test("a probe is answered while the process refuses other calls", async () => {
  const health = new HealthServer({ readiness: () => ({ ready: true }) });
  const listener = createServer((socket) => health.accept(socket)).listen(0, "127.0.0.1");
  await once(listener, "listening");
  const client = new LogClient(`127.0.0.1:${(listener.address() as AddressInfo).port}`);
  processMeter().changeCalls(limits.callsMax, 0);
  try {
    const answer = await new Promise<Buffer | undefined>((resolve, reject) => {
      client.grpc.makeUnaryRequest(
        "/grpc.health.v1.Health/Check",
        (bytes: Buffer) => bytes,
        (bytes: Buffer) => bytes,
        Buffer.from("\n\u0008liveness"),
        (error, reply) => (error === null ? resolve(reply) : reject(error)),
      );
    });
    assert.deepEqual(answer, Buffer.from([8, 1]));
  } finally {
    processMeter().changeCalls(-limits.callsMax, 0);
    client.close();
    health.close();
    listener.close();
  }
});
