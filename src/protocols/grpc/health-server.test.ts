import assert from "node:assert/strict";
import { once } from "node:events";
import { get } from "node:http";
import type { IncomingMessage } from "node:http";
import { createServer } from "node:net";
import type { AddressInfo } from "node:net";
import { test } from "node:test";
import { credentials, writeServerFiles } from "../../../test/support/credentials.ts";
import { LogClient } from "../../../test/support/log-server.ts";
import { makeFolder } from "../../../test/support/program.ts";
import { startServer } from "../../../test/support/server.ts";
import { issueCertificate } from "#server/auth";
import { processMeter } from "../../server/service/memory/meter.ts";
import { HealthServer } from "./health-server.ts";
import * as serviceLimits from "../../server/service/limits.ts";

test("a probe is answered while the process refuses other calls", async () => {
  const health = new HealthServer({ readiness: () => ({ ready: true }) });
  const listener = createServer((socket) => health.accept(socket)).listen(0, "127.0.0.1");
  await once(listener, "listening");
  const client = new LogClient(`127.0.0.1:${(listener.address() as AddressInfo).port}`);
  processMeter().changeCalls({ subject: "" }, serviceLimits.callsMax, 0);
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
    processMeter().changeCalls({ subject: "" }, -serviceLimits.callsMax, 0);
    client.close();
    health.close();
    listener.close();
  }
});

test("web pages and foreign host names get no metrics, and probes may use any name", async (t) => {
  const made = await credentials();
  const hosts = ["localhost", "127.0.0.1", "*.logs.example", "10.1.2.3"];
  const { authority } = made;
  const server = await issueCertificate({
    authority,
    kind: "server",
    name: "one.example",
    hosts: ["one.example", ...hosts],
  });
  const { serverTlsCertFile, serverTlsKeyFile } = writeServerFiles(makeFolder(t), {
    ...made,
    server,
  });
  const tls = { serverTlsCertFile, serverTlsKeyFile };
  const agent = await startServer(t, {
    ...tls,
    healthPort: "auto",
    httpAllowHost: ["log.example"],
  });
  const cases = [
    ["/metrics", {}, 200],
    ["/metrics", { host: "log.example:8402" }, 200],
    ["/metrics", { host: "One.example:8402" }, 200],
    ["/metrics", { host: "a.logs.example" }, 200],
    ["/metrics", { host: "10.1.2.3" }, 200],
    ["/metrics", { host: ".example" }, 403],
    ["/metrics", { host: "one.example.rebound.example" }, 403],
    ["/metrics", { host: "rebound.example" }, 403],
    ["/metrics", { origin: "https://other.example" }, 403],
    ["/readyz", { origin: "https://other.example" }, 403],
    ["/healthz", { host: "rebound.example" }, 200],
  ] as const;
  for (const [path, headers, status] of cases) {
    const asked = get(`http://${agent.healthAddress}${path}`, { headers, agent: false });
    const [response] = (await once(asked, "response")) as [IncomingMessage];
    assert.equal(response.resume().statusCode, status, `${path} ${JSON.stringify(headers)}`);
  }
});
